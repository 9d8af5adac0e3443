//! The final reads and writes, after all faults have been healed.

use std::sync::atomic::Ordering;
use std::time::Duration;

use squall_history::{OpId, Violation};

use super::{Run, TIMEOUT, TortureError};
use squall_trace::Phase;

use crate::client::Client;

impl Run<'_> {
    /// Reads every key, dividing the keys among the clients.
    pub(super) fn final_reads(
        &self,
        clients: &mut [Client<'_>],
    ) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::FinalReads);
        let reads = squall_testbed::final_reads(&self.plan.scenario.workload);
        let keys = reads.len();
        let count = clients.len();
        let missing: Vec<OpId> = std::thread::scope(|scope| {
            let readers = clients.iter_mut().enumerate().map(|(index, client)| {
                let share = reads.iter().skip(index).step_by(count).cloned().collect();
                scope.spawn(move || client.read_all(share, TIMEOUT))
            });
            let readers: Vec<_> = readers.collect();
            readers
                .into_iter()
                .flat_map(|reader| reader.join().expect("a client thread panicked"))
                .collect()
        });
        if self.stop.load(Ordering::Relaxed) {
            return Err(TortureError::Interrupted);
        }
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let message = format!(
            "{} of {keys} keys could not be read after all faults were healed",
            missing.len()
        );
        Ok(vec![self.finding(crate::FINAL_READ, message, missing)])
    }
    /// Has every client complete a write, as the simulator does, because a cluster that only serves
    /// reads has not recovered.
    pub(super) fn final_writes(
        &self,
        clients: &mut [Client<'_>],
    ) -> Result<Vec<Violation>, TortureError> {
        self.phase(Phase::FinalWrites);
        let missing = write_all(clients, TIMEOUT);
        if self.stop.load(Ordering::Relaxed) {
            return Err(TortureError::Interrupted);
        }
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let (count, clients) = (missing.len(), clients.len());
        let message = format!(
            "{count} of {clients} clients could not complete a write after all faults were \
                 healed"
        );
        Ok(vec![self.finding(crate::FINAL_WRITE, message, missing)])
    }
}

/// Runs the final writes of all clients concurrently. Returns the last attempt of each client that
/// did not succeed.
fn write_all(clients: &mut [Client<'_>], within: Duration) -> Vec<OpId> {
    std::thread::scope(|scope| {
        let writers = clients.iter_mut().map(|client| scope.spawn(|| client.final_write(within)));
        let writers: Vec<_> = writers.collect();
        writers
            .into_iter()
            .filter_map(|writer| writer.join().expect("a client thread panicked"))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::atomic::AtomicBool;

    use squall_sim::KeyedRng;

    use super::*;
    use crate::api::{Api, Protocol};
    use crate::client::ClientContext;
    use crate::recorder::Recorder;

    const ACCEPTED: &str = "204 No Content\r\n";
    const REFUSED: &str = "503 Service Unavailable\r\nRaftkv-Outcome: failed\r\n";
    const TOO_LARGE: &str = "413 Payload Too Large\r\nRaftkv-Outcome: failed\r\n";

    /// Starts a server that sends the same response to every request, and returns its URL.
    fn serve(answer: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is available");
        let server = format!("http://{}", listener.local_addr().expect("bound"));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = respond(stream, answer);
            }
        });
        server
    }

    fn respond(mut stream: TcpStream, answer: &str) -> std::io::Result<()> {
        let mut request = BufReader::new(stream.try_clone()?);
        let (mut line, mut length) = (String::new(), 0);
        while request.read_line(&mut line)? > 2 {
            let header = line.to_ascii_lowercase();
            let value = header.strip_prefix("content-length:").map(str::trim);
            length = value.and_then(|text| text.parse().ok()).unwrap_or(length);
            line.clear();
        }
        request.read_exact(&mut vec![0; length])?;
        write!(stream, "HTTP/1.1 {answer}Connection: close\r\nContent-Length: 0\r\n\r\n")
    }

    /// Returns how many of two clients fail their final write against a server that always gives
    /// the same response.
    fn missing(answer: &'static str, mix: &str) -> usize {
        let workload = format!("mix = {mix}\nsessions = false\nop-timeout = '50ms'\n");
        let text = format!("about = 'x'\n[workload]\n{workload}");
        let scenario = squall_scenario::parse_scenario("test.toml", &text, &[])
            .expect("the scenario is valid");
        let (never, servers) = (AtomicBool::new(false), [serve(answer)]);
        let context = ClientContext {
            workload: &scenario.workload,
            recorder: &Recorder::new(),
            servers: &servers,
            phase_ended: &never,
            stop: &never,
        };
        let api = Api::new(&Protocol::Raftkv, None);
        let client = |id| Client::new(&context, id, &KeyedRng::new(1), api.clone());
        write_all(&mut [client(1), client(2)], Duration::from_millis(200)).len()
    }

    #[test]
    fn rejected_final_writes_are_reported() {
        let writes = "{ get = 1, put = 1 }";
        assert_eq!(missing(ACCEPTED, writes), 0);
        assert_eq!(missing(REFUSED, writes), 2);
        assert_eq!(missing(TOO_LARGE, writes), 0, "an oversized write is not a liveness failure");
        assert_eq!(missing(REFUSED, "{ get = 1 }"), 0, "a read-only workload has no final writes");
    }
}
