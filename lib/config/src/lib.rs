//! Configuration: typed keys that each role declares, and their values from a YAML file, the environment and flags.

#![forbid(unsafe_code)]

pub mod cli;
mod file;
mod key;
mod list;
pub mod logging;
mod removed;
mod settings;
pub mod sockets;
pub mod text;
mod values;
pub mod yaml;

pub use key::{Key, Kind, env_name, flag_name};
pub use settings::{Config, ConfigError};
pub use values::{Listen, above_zero, parse_bytes, parse_duration};
