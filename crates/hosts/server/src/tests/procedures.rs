//! Tests of learners, of the replacement of a node, and of the recovery from the loss of a quorum.

use squall_trace::Exemption;

use super::operator::{THREE_NODES, scripted};
use super::*;

/// Membership requests that always succeed.
pub(super) const CHANGES: &str = "join = ['join']
add = { request = 'GET /add-n{id}', ok = '404' }
remove = { request = 'GET /remove-n{id}', ok = '404' }
";

pub(super) const LEARNERS: &str = "add-learner = { request = 'GET /learner-n{id}', ok = '404' }
promote = { request = 'GET /promote-n{id}', ok = '404' }
";

pub(super) const RECOVERY: &str = "replace = 'rejoin'\nrecover = ['recover']\n";

const PROMOTE: &str = "fault = [{ reconfigure = { at = '50ms', learner = ['n4'] } },
                                { reconfigure = { at = '150ms', add = ['n4'] } }]";

const WIPE: &str = "allow.data-loss = 1
fault = [{ disk = { at = '250ms', for = '100ms', node = 'n2', what = 'wipe' } }]";

/// Returns a server that logs its arguments and runs `script` in each start. Only n1 stores data.
fn cluster(script: &str, keys: &str) -> Server {
    scripted(&format!("echo start n{{id}} $1\n{script}\nexec FIXTURE proxy {{id}}"), keys)
}

fn operate(server: &Server, faults: &str) -> Run {
    run(
        server,
        1,
        faults,
        &[THREE_NODES, ("cluster.spares", "1"), ("limits.recovery-deadline", "2s")],
    )
}

impl Run {
    /// Returns the operator's membership requests.
    fn changes(&self) -> Vec<&str> {
        let requests = self.events.iter().filter_map(|event| match event {
            EventKind::WireRequest { id, text, .. } if id.client == 0 => Some(&**text),
            _ => None,
        });
        requests.map(|text| text.trim_start_matches("GET /")).collect()
    }

    /// Returns the additional argument of each start of a node.
    fn starts_of(&self, node: &str) -> Vec<&str> {
        let lines = self.log.iter().chain(self.other_logs.iter().map(|(_, line)| line));
        lines.filter_map(|line| Some(line.strip_prefix(&format!("start {node}"))?.trim())).collect()
    }
}

#[test]
fn learner_must_only_serve_once_it_is_promoted() {
    let keys = [CHANGES, LEARNERS].concat();
    let run = operate(&cluster("", &keys), PROMOTE);
    assert_eq!(run.signature(), "Pass");
    assert_eq!(run.changes(), ["learner-n4", "promote-n4"]);
    assert_eq!(run.report.counters.promotions, 1);

    let mute = cluster("[ {id} = 4 ] && exec sleep 999", &keys);
    let addition = "fault = [{ reconfigure = { at = '50ms', learner = ['n4'] } }]";
    assert_eq!(operate(&mute, addition).signature(), "Pass");
    operate(&mute, PROMOTE).assert_fails("liveness/not-ready");
}

#[test]
fn client_program_adds_and_promotes_a_learner() {
    let fixture = fixture_path();
    let text = format!(
        "command = ['{fixture}', 'proxy', '{{id}}']\nelection-timeout = '100ms'\nlog.leader = 'leading'
         client = {{ command = ['{fixture}', 'client'], operations = ['membership', 'learners'] }}"
    );

    let run = operate(&load(&text).unwrap(), PROMOTE);
    let [first, second] = run.changes()[..] else { panic!("{:?}", run.changes()) };
    assert!(first.contains(r#""f":"add-learner""#) && second.contains(r#""f":"promote""#));
}

#[test]
#[ignore = "slow"]
fn nightly_client_program_may_wait_until_the_deadline_for_a_node_that_joins_by_itself() {
    let join = |lookups: u32| {
        let fixture = fixture_path();
        let text = format!(
            r#"command = ['{fixture}', 'proxy', '{{id}}']
            election-timeout = '100ms'
            log.leader = 'leading'
            auto-join = true
            client = {{ command = ['sh', '/squall/config/client'], operations = ['membership'] }}
            files.client = '''
            exec 3>&1
            while read -r line; do
                case $line in *'"f":"add"'*) ;; *) echo "$line"; continue ;; esac
                [ $((seen += 1)) -gt {lookups} ] && type=ok || type=info
                echo "$line" | sed 's/"f":"add",//; s/"ip".*/"type":"'$type'"}}/' >&3
            done | {fixture} client'''"#
        );
        let settings = [
            THREE_NODES,
            ("cluster.spares", "1"),
            ("limits.join", "voter"),
            ("limits.recovery-deadline", "10s"),
        ];
        run(&load(&text).unwrap(), 1, "", &settings)
    };

    let slow = join(12);
    assert_eq!(slow.signature(), "Pass");
    assert!(slow.events.iter().any(|event| matches!(event, EventKind::AdminDone { .. })));

    join(1000).assert_fails("liveness/no-member-change");
}

#[test]
fn wiped_node_is_kept_down_without_a_way_to_replace_it() {
    let run = operate(&cluster("", CHANGES), WIPE);
    run.assert_exempt(Exemption::DamagedNode);
    assert_eq!(run.starts_of("n2"), [""]);
}

#[test]
fn wiped_node_is_kept_down_if_its_peers_are_no_quorum() {
    let server = cluster("", &format!("{CHANGES}replace = 'restart'"));
    let settings =
        [("cluster.nodes", "2"), ("allow.data-loss", "2"), ("limits.recovery-deadline", "2s")];
    let run = run(&server, 1, WIPE, &settings);
    run.assert_exempt(Exemption::DamagedNode);
    assert_eq!(run.starts_of("n2"), [""]);
}

#[test]
fn wiped_node_is_replaced_as_described_and_must_then_work() {
    for (how, changes, argument) in
        [("rejoin", &["remove-n2", "add-n2"][..], "join"), ("restart", &[], "")]
    {
        let keys = format!("{CHANGES}replace = '{how}'");
        let run = operate(&cluster("", &keys), WIPE);
        assert_eq!(run.signature(), "Pass");
        assert_eq!(run.report.applied_exemptions, []);
        assert_eq!(run.changes(), changes);
        assert_eq!(run.starts_of("n2"), ["", argument, argument]);

        let crash_if_late = "[ -e used ] || [ $(date +%1N) = 0 ] || kill -SEGV $$; : > used; sync";
        let signature = operate(&cluster(crash_if_late, &keys), WIPE).signature();
        assert!(signature.starts_with("sut/halt"), "{signature}");
    }
}

#[test]
fn node_that_joins_after_an_upgrade_gets_the_new_release() {
    let old =
        format!("echo start n{{id}} old; [ {{id}} != 4 ] && exec {} proxy {{id}}", fixture_path());
    let keys = format!("{CHANGES}replace = 'rejoin'\nprevious-command = ['sh', '-c', '{old}']");
    let faults = "allow.data-loss = 1
        node.release = 1
        fault = [{ reconfigure = { at = '50ms', add = ['n4'] } },
                 { restart = { at = '100ms', for = '1ms', node = 'n3', how = 'kill', setup = { release = 2 } } },
                 { disk = { at = '280ms', for = '10ms', node = 'n2', what = 'wipe' } }]";

    let run = operate(&cluster("", &keys), faults);
    assert_eq!(run.starts_of("n2")[..2], ["old", "join"]);
    assert_eq!(run.starts_of("n4")[..2], ["old", "join"]);
}

#[test]
fn cluster_that_refuses_a_replacement_fails() {
    let keys = CHANGES.replacen("ok = '404'", "ok = '200', refused = '404'", 1) + RECOVERY;
    operate(&cluster("", &keys), WIPE).assert_fails("liveness/no-member-change");
}

#[test]
fn survivor_may_lose_only_recent_writes_and_the_cluster_grows_again() {
    let steps = "op = [{ client = 1, at = '100ms', put = { key = 'old', value = '1' } },
                       { client = 1, at = '1200ms', put = { key = 'new', value = '2' } }]
        [[fault]]
        restart = { at = '1300ms', for = '1ms', node = 'n1', setup = { members = ['n1'] } }";
    let losing = |key: &str| {
        let script = format!("[ x$1 = xrecover ] && sed -i /^{key}=/d store && sync");
        let server = cluster(&script, &[CHANGES, RECOVERY].concat());
        run(&server, 1, steps, &[THREE_NODES, ("limits.duration", "1400ms")])
    };

    let run = losing("new");
    run.assert_exempt(Exemption::ForcedMembership);
    assert_eq!(run.changes(), ["add-n2", "add-n3"]);
    assert_eq!(run.starts_of("n1"), ["", "recover", ""]);
    assert_eq!(run.starts_of("n3"), ["", "join", "join"]);

    losing("old").assert_fails("durability/acked-write-lost");
}

#[test]
fn each_change_of_a_repair_has_the_whole_deadline() {
    let recovery = "fault = [{ restart = { at = '200ms', for = '1ms', node = 'n1', setup.members = ['n1'] } }]";
    let joining_in = |seconds: u32| {
        let script =
            format!("[ x$1 = xjoin ] && [ ! -e joined ] && sleep {seconds}; : > joined; sync");
        let server = cluster(&script, &[CHANGES, RECOVERY].concat());
        run(&server, 1, recovery, &[THREE_NODES, ("limits.recovery-deadline", "10s")]).signature()
    };
    assert_eq!(joining_in(9), "Pass");
    assert!(joining_in(20).starts_with("liveness/"));
}

#[test]
fn recovery_tool_runs_on_the_data_before_the_server() {
    let force = "fault = [{ restart = { at = '200ms', for = '1ms', node = 'n1', \
                 setup = { members = ['n1'] } } }]";
    let [works, fails] = ["cp store copy; echo start n1 tool", "echo no log; false"].map(|tool| {
        let keys = format!("{CHANGES}replace = 'rejoin'\nrecover-setup = ['sh', '-ec', '{tool}']");
        run(&cluster("", &keys), 1, force, &[THREE_NODES, ("limits.recovery-deadline", "2s")])
    });

    assert_eq!(works.signature(), "Pass");
    assert_eq!(works.starts_of("n1"), ["", "tool", "", ""]);
    fails.assert_fails("sut/halt#no-log");
}

#[test]
fn procedure_without_its_prerequisites_is_an_error() {
    for (keys, message) in [
        ("rollback = true", "requires `previous-command`"),
        ("replace = 'rejoin'", "only rejoin with membership changes"),
        ("recover = []", "`recover` requires"),
        (LEARNERS, "requires [add]"),
    ] {
        let error = format!("{:?}", load(&(description(&["rename"]) + keys)).unwrap_err());
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn file_includes_another() {
    let text = description(&["observe"]).replace("name = \"", "name = '<{part}>', part = \"");
    run(&load(&text).unwrap(), 1, "", &[]).assert_logged("config <n1 at 127.0.0.11 of 127.0.0.11>");
}
