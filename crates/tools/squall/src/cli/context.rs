//! The values that every command receives.

use crate::cli::input::registry::Systems;
use crate::cli::printing::output::Color;

/// The systems that a command can test, and the global flags.
pub(crate) struct Context {
    pub(crate) systems: Systems,
    pub(crate) color: Color,
}

#[cfg(test)]
impl Context {
    /// Creates the context of a binary that only includes the demo system.
    pub(crate) fn for_test() -> Self {
        Context { systems: Systems::new(vec![crate::demo::sut()]), color: Color::Never }
    }
}
