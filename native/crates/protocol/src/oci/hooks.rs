//! Hooks, which run at defined points in a container's lifecycle (config.md "POSIX-platform
//! Hooks").

use super::field::config_struct;

config_struct! {
    /// The hooks for each lifecycle point, in lifecycle order. Each list runs in order.
    pub struct Hooks {
        /// Deprecated by the specification but still in use. They run just before `create_runtime`.
        pub prestart: Vec<Hook>,
        pub create_runtime: Vec<Hook>,
        pub create_container: Vec<Hook>,
        pub start_container: Vec<Hook>,
        pub poststart: Vec<Hook>,
        pub poststop: Vec<Hook>,
    }
}

config_struct! {
    /// A hook command. `args` includes the program name, and `env` is its entire environment.
    pub struct Hook {
        pub path: String,
        pub args: Vec<String>,
        pub env: Vec<String>,
        /// The timeout in seconds, after which the hook is killed and fails.
        pub timeout: Option<i64>,
    }
}
