//! Golden scripts that each demonstrate one behavior of the disk.
//!
//! To regenerate their expected output, set `UPDATE_GOLDENFILES=1` and review the diff.

use std::error::Error;
use std::fmt::Write;
use std::str::FromStr;

use goldenscript::{ArgumentConsumer, Command, Context};
use squall_environment::{
    Delay, Disk, DiskFaultRates, DiskFaultSpec, DiskOptions, InjectedDiskFault, KeyedRng,
    PathPrefix, PowerLossReport, StreamKey,
};
use squall_system::{DiskError, Effect};

/// Runs a script with the following commands:
///
/// * `disk [survive=PPM] [tear=PPM] [seed=N]` creates a disk with 4-byte sectors.
/// * `append PATH DATA`, `write PATH OFFSET DATA`, `truncate PATH LEN`, `sync PATH`,
///   `rename FROM TO`, `remove PATH` and `sync-dir DIR` perform an operation. With the tag
///   `[inside]`, the node crashes during it.
/// * `fault` activates fault 7, and `clear` deactivates it. The options are `io-error`,
///   `sync-drops`, `sync-keeps`, `lying-sync` and `misdirect` in parts per million, and `room` in
///   bytes.
/// * `rot [seed=N]` flips a bit, `lose-sector [seed=N]` makes a sector unreadable, and `wipe`
///   deletes all files.
/// * `power-loss` cuts the power and prints what was lost.
/// * `show` prints all files, with zero bytes as dots.
///
/// Faults that fire are printed with a leading `!`.
struct Script {
    disk: Disk,
    has_lost: bool,
}

fn disk(survive: u32, tear: u32, seed: u64) -> Disk {
    let [write, sync] = [Delay::Fixed(1), Delay::Fixed(2)];
    Disk::new(DiskOptions::fault_free(write, sync, 4, survive, tear), 1, &KeyedRng::new(seed))
}

impl Script {
    fn show(&mut self) -> Result<String, DiskError> {
        let mut text = String::new();
        for dir in ["", "d"] {
            for path in self.disk.list(dir) {
                let content = match self.disk.read(&path) {
                    Ok(content) => content.expect("a listed file exists"),
                    Err(error) => {
                        writeln!(text, "{path}: {}", error.name())
                            .expect("writing to a String cannot fail");
                        continue;
                    }
                };
                let content = String::from_utf8_lossy(&content).replace('\0', ".");
                writeln!(text, "{path} = \"{content}\"").expect("writing to a String cannot fail");
            }
        }
        if text.is_empty() {
            text.push_str("no files\n");
        }
        Ok(text)
    }

    fn perform(&mut self, effect: &Effect<()>, inside: bool) -> String {
        if inside {
            return format!("{} bytes\n", self.disk.perform_interrupted(effect));
        }
        match self.disk.perform(effect) {
            Ok(_) => String::new(),
            Err(error) => format!("{}\n", error.name()),
        }
    }
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        let mut text = self.command(command, context)?;
        for InjectedDiskFault { kind: what, fault, path, bytes } in self.disk.take_injected_faults()
        {
            let fault = fault.unwrap_or(0);
            writeln!(text, "! {} f{fault} {path} {bytes} bytes", what.name())?;
        }
        if self.disk.has_silent_data_loss() && !self.has_lost {
            text.push_str("! data was lost silently\n");
        }
        self.has_lost = self.disk.has_silent_data_loss();
        Ok(text)
    }
}

impl Script {
    fn command(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let effect = match command.name.as_str() {
            "disk" => {
                let survive = number(&mut args, "survive")?.unwrap_or(0);
                let tear = number(&mut args, "tear")?.unwrap_or(0);
                self.disk = disk(survive, tear, number(&mut args, "seed")?.unwrap_or(0));
                args.reject_next()?;
                return Ok(String::new());
            }
            "show" => return self.show().map_err(|error| error.name().into()),
            "power-loss" => {
                let PowerLossReport { lost_bytes, torn_writes, lost_names, .. } =
                    self.disk.simulate_power_loss();
                return Ok(format!("{lost_bytes} bytes, {torn_writes} torn, {lost_names} names\n"));
            }
            "fault" => {
                let mut rate = |name| number(&mut args, name).map(Option::unwrap_or_default);
                let rates = DiskFaultRates {
                    io_error: rate("io-error")?,
                    sync_drops: rate("sync-drops")?,
                    sync_keeps: rate("sync-keeps")?,
                    lying_sync: rate("lying-sync")?,
                    misdirect: rate("misdirect")?,
                };
                let room = number(&mut args, "room")?;
                let times = number(&mut args, "times")?.unwrap_or(1);
                let files = args.take_key("files").map(PathPrefix::new);
                let sync = number(&mut args, "sync")?.unwrap_or(0);
                self.disk.set_fault(
                    7,
                    DiskFaultSpec {
                        rates,
                        free_bytes: room,
                        slowdown: times,
                        min_sync_latency: sync,
                        files,
                    },
                );
                args.reject_next()?;
                return Ok(String::new());
            }
            "clear" => {
                self.disk.clear_fault(7);
                return Ok(String::new());
            }
            "wipe" => {
                self.disk.wipe();
                return Ok(String::new());
            }
            "rot" | "lose-sector" => {
                let rng = KeyedRng::new(number(&mut args, "seed")?.unwrap_or(0));
                let mut stream = rng.stream(StreamKey::Target(1));
                match command.name.as_str() {
                    "rot" => self.disk.flip_bits(&mut stream, 1, None),
                    _ => self.disk.lose_sectors(&mut stream, 1, None),
                }
                return Ok(String::new());
            }
            "sync-dir" => Effect::SyncDir { dir: args.next_pos().unwrap_or_default().into() },
            name => {
                let path = args.next_pos().ok_or("missing path")?.into();
                let mut next = || args.next_pos().ok_or("missing argument");
                match name {
                    "append" => Effect::Append { path, data: next()?.into() },
                    "write" => {
                        let offset = next()?.parse()?;
                        Effect::Write { path, offset, data: next()?.into() }
                    }
                    "truncate" => Effect::Truncate { path, len: next()?.parse()? },
                    "sync" => Effect::Sync { path },
                    "rename" => Effect::Rename { from: path, to: next()?.into() },
                    "remove" => Effect::Remove { path },
                    other => return Err(format!("unknown command: {other}").into()),
                }
            }
        };
        args.reject_next()?;
        Ok(self.perform(&effect, context.tags.contains("inside")))
    }
}

/// Parses the optional argument `name=N`.
fn number<T: FromStr>(args: &mut ArgumentConsumer<'_>, name: &str) -> Result<Option<T>, T::Err> {
    args.take_key(name).map(str::parse).transpose()
}

#[test]
fn scripts() {
    let folder =
        std::fs::read_dir("tests/integration/scripts").expect("the script directory exists");
    let mut paths: Vec<_> =
        folder.map(|entry| entry.expect("the directory entry is readable").path()).collect();
    paths.sort();
    assert!(paths.len() > 5, "scripts are missing");
    for path in paths {
        let mut script = Script { disk: disk(0, 0, 0), has_lost: false };
        goldenscript::run(&mut script, &path).expect("the script is readable");
    }
}
