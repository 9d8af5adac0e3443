//! Parameters of the `task` fault.

use super::field::parameters;
use crate::syntax::codec::Name;

parameters! {
    /// The name of one of the `tasks` in the server's description.
    TaskName("name"): String = Name => String = Name;
}
