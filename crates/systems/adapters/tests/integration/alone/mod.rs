//! What storms found, shown with each library alone: nothing of Squall is used here. The tests assert the defect, so
//! one that fails means that its library has been mended. The reports are in `traces/known-bugs/zoo`.

mod little_raft;
mod noraft;
mod omnipaxos;
mod raft_consensus;
mod raft_io;
mod raft_rs;
