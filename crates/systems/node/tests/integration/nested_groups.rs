//! A message of nested groups is refused where the first one begins, without recursion: the reason for which an
//! advisory about protobuf is ignored in `.cargo/deny.toml`.

use protobuf::Message as _;
use raft::eraftpb::Message;

/// Field 15 begins a group.
const GROUP: u8 = 15 << 3 | 3;

#[test]
fn nested_groups_are_refused_at_once() {
    // On this stack, even a few bytes for each group would be too many.
    let parse =
        || Message::parse_from_bytes(&vec![GROUP; 32 << 20]).map_err(|error| error.to_string());
    let thread = std::thread::Builder::new().stack_size(256 << 10).spawn(parse).expect("a thread");
    let refusal = thread.join().expect("the stack is enough").expect_err("groups are no fields");
    assert!(refusal.contains("wire type"), "{refusal}");
}
