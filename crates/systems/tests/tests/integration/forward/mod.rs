//! Support for test systems that wrap the reference node.

/// Implements the `System` methods that a wrapper delegates unchanged.
macro_rules! forward_to_node {
    () => {
        fn view(&self) -> View {
            self.node.view()
        }

        fn entry(&self, index: u64) -> Option<EntryMark> {
            self.node.entry(index)
        }

        fn tables(&self) -> Vec<squall_system::Table> {
            self.node.tables()
        }

        fn summary(message: &Message) -> Summary {
            RaftNode::summary(message)
        }

        fn encode(message: &Message, out: &mut Vec<u8>) {
            RaftNode::encode(message, out);
        }

        fn decode(bytes: &[u8]) -> Result<Message, String> {
            RaftNode::decode(bytes)
        }
    };
}
pub(crate) use forward_to_node;
