//! Support for test systems that wrap the built-in node.

/// Implements the `System` methods that a wrapper delegates unchanged.
macro_rules! forward_to_node {
    () => {
        fn status(&self) -> NodeStatus {
            self.node.status()
        }

        fn entry(&self, index: u64) -> Option<EntryFingerprint> {
            self.node.entry(index)
        }

        fn memory_usage(&self) -> Vec<squall_system::MemoryUsage> {
            self.node.memory_usage()
        }

        fn summary(message: &Message) -> MessageSummary {
            RaftNode::summary(message)
        }

        fn encode(message: &Message, out: &mut Vec<u8>) {
            RaftNode::encode(message, out);
        }

        fn decode(bytes: &[u8]) -> Result<Message, squall_system::DecodeError> {
            RaftNode::decode(bytes)
        }
    };
}
pub(crate) use forward_to_node;
