use squall_scenario::{
    Crash, CrashMode, CrashPoint, Fault, FaultRange, KnobValues, ScriptedFault, Swarm,
};
use squall_sim::{KeyedRng, RngStream, StreamKey};
use squall_system::Nanos;

/// Samples the knobs and occurrences of one `[[swarm]]` entry. Returns `None` if this seed disables
/// the entry.
pub(crate) fn sample_swarm(
    swarm: &Swarm,
    kind: u64,
    rng: &KeyedRng,
    storm: Nanos,
) -> Option<(KnobValues, Vec<ScriptedFault>)> {
    let mut stream = rng.stream(StreamKey::Nemesis(kind));
    if !stream.chance(swarm.probability) {
        return None;
    }
    let mut knobs = rng.stream(StreamKey::Knob(kind));
    let every = knobs.between(swarm.every.0, swarm.every.1);
    let (mut fault, mut strengths) = (swarm.fault.clone(), Vec::new());
    fault.sample_knobs(&mut knobs, &mut strengths);
    strengths.push(("every", every));
    let (mut at, mut faults) = (0, Vec::new());
    loop {
        at += stream.between(every / 2, every + every / 2).max(1);
        let duration = stream.between(swarm.duration.0, swarm.duration.1);
        if at >= storm {
            return Some((strengths, faults));
        }
        let fault = sample_occurrence(&fault, &mut stream);
        let when = (!swarm.when.is_empty()).then(|| stream.pick(&swarm.when).clone());
        faults.push(ScriptedFault { id: String::new(), at, when, duration, optional: true, fault });
        at += duration;
    }
}

fn sample_occurrence(fault: &FaultRange, stream: &mut RngStream) -> Fault {
    let mut fault = fault.draw(stream);
    // A graceful stop cannot interrupt an effect.
    if let Fault::Crash(Crash { how: CrashMode::Stop, point, .. }) = &mut fault {
        *point = CrashPoint::Now;
    }
    fault
}
