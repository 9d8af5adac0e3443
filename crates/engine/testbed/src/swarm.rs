use squall_scenario::{
    Crash, CrashHow, CrashPoint, Fault, FaultRange, ScriptedFault, Strengths, Swarm,
};
use squall_sim::{Chance, Stream, StreamName};
use squall_system::Nanos;

/// Samples the knobs and occurrences of one `[[swarm]]` entry. Returns `None` if this seed disables
/// the entry.
pub(crate) fn draw(
    swarm: &Swarm,
    kind: u64,
    chance: &Chance,
    storm: Nanos,
) -> Option<(Strengths, Vec<ScriptedFault>)> {
    let mut stream = chance.stream(StreamName::Nemesis(kind));
    if !stream.chance(swarm.on) {
        return None;
    }
    let mut knobs = chance.stream(StreamName::Knob(kind));
    let every = knobs.between(swarm.every.0, swarm.every.1);
    let (mut fault, mut strengths) = (swarm.fault.clone(), Vec::new());
    fault.settle(&mut knobs, &mut strengths);
    strengths.push(("every", every));
    let (mut at, mut faults) = (0, Vec::new());
    loop {
        at += stream.between(every / 2, every + every / 2).max(1);
        let lasts = stream.between(swarm.lasts.0, swarm.lasts.1);
        if at >= storm {
            return Some((strengths, faults));
        }
        let fault = occurrence(&fault, &mut stream);
        let when = (!swarm.when.is_empty()).then(|| stream.pick(&swarm.when).clone());
        faults.push(ScriptedFault { id: String::new(), at, when, lasts, optional: true, fault });
        at += lasts;
    }
}

fn occurrence(fault: &FaultRange, stream: &mut Stream) -> Fault {
    let mut fault = fault.draw(stream);
    // A graceful stop cannot interrupt an effect.
    if let Fault::Crash(Crash { how: CrashHow::Stop, point, .. }) = &mut fault {
        *point = CrashPoint::Now;
    }
    fault
}
