//! Tasks, and in which order they go on.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::*;

struct Fixed;

impl Random for Fixed {
    fn next_u64(&mut self) -> u64 {
        4
    }
}

const MILLISECOND: Nanos = 1_000_000;

fn milliseconds(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// What tasks have written, each with the time in milliseconds.
#[derive(Clone, Default)]
struct TaskLog(Rc<RefCell<Vec<String>>>);

impl TaskLog {
    fn say(&self, word: &str) {
        let at = current().now.get() / MILLISECOND;
        self.0.borrow_mut().push(format!("{at} {word}"));
    }

    fn take(&self) -> Vec<String> {
        self.0.take()
    }
}

#[test]
fn tasks_run_in_wake_order() {
    let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
    runtime.enter(|| {
        for (word, pause) in [("late", 20), ("soon", 10), ("also soon", 10), ("at once", 0)] {
            let log = log.clone();
            spawn(async move {
                sleep(milliseconds(pause)).await;
                log.say(word);
            });
        }
    });
    runtime.run(0);
    assert_eq!(log.take(), ["0 at once"]);
    assert_eq!(runtime.next_wake(), Some(10 * MILLISECOND));
    runtime.run(10 * MILLISECOND);
    assert_eq!(log.take(), ["10 soon", "10 also soon"]);
    runtime.run(25 * MILLISECOND);
    assert_eq!(log.take(), ["25 late"]);
    assert_eq!(runtime.next_wake(), None);
}

#[test]
fn channel_closes_when_last_sender_is_dropped() {
    let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
    let (sender, mut receiver) = channel();
    let heard = log.clone();
    runtime.enter(|| {
        spawn(async move {
            while let Some(word) = receiver.next().await {
                heard.say(word);
            }
            heard.say("end");
        });
        let other = sender.clone();
        spawn(async move {
            sleep(milliseconds(5)).await;
            assert_eq!(other.send("second"), Ok(()));
        });
    });
    assert_eq!(sender.send("first"), Ok(()));
    drop(sender);
    runtime.run(0);
    assert_eq!(log.take(), ["0 first"]);
    runtime.run(5 * MILLISECOND);
    assert_eq!(log.take(), ["5 second", "5 end"]);
}

#[test]
fn timeout_and_abort_cancel_futures() {
    let (runtime, log) = (Runtime::new(Box::new(Fixed)), TaskLog::default());
    let heard = log.clone();
    runtime.enter(|| {
        spawn(async move {
            let slow = spawn(async {
                sleep(milliseconds(50)).await;
                random()
            });
            heard.say(&format!("{:?}", timeout(milliseconds(10), sleep(milliseconds(20))).await));
            heard.say(&format!("{:?}", timeout(milliseconds(100), slow).await));
            let never = spawn(sleep(milliseconds(50)));
            never.abort();
            heard.say(&format!("{:?}", never.await));
        });
    });
    for at in [0, 10, 20, 50] {
        runtime.run(at * MILLISECOND);
    }
    assert_eq!(log.take(), ["10 Err(Elapsed)", "50 Ok(Ok(4))", "50 Err(Aborted)"]);
    assert_eq!(runtime.next_wake(), None, "who was aborted wants no time");
}

#[test]
fn instant_can_precede_node_start() {
    let runtime = Runtime::new(Box::new(Fixed));
    runtime.enter(|| {
        let start = Instant::now();
        let earlier = start - milliseconds(150);
        assert!(earlier < start);
        assert_eq!([start - earlier, earlier - start], [milliseconds(150), Duration::ZERO]);
    });
}

#[test]
#[should_panic(expected = "wake each other without end")]
fn livelocked_tasks_panic() {
    let runtime = Runtime::new(Box::new(Fixed));
    runtime.enter(|| {
        spawn(std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        }));
    });
    runtime.run(0);
}
