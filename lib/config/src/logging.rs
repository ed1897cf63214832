//! Structured logs to standard error.

use tracing_subscriber::{EnvFilter, filter::LevelFilter, fmt};

use crate::{Config, Key, Kind};

/// The key `log.level`.
pub const LEVEL: Key = Key::new(
        "log.level",
        Kind::Text,
        "info",
        "Log filter: `error`, `warn`, `info`, `debug`, `trace`, or by module as in `sextant_ingester=debug,info`.",
    )
    .list_of_phrases()
    .checked_by(check_level);

/// The key `log.format`.
pub const FORMAT: Key =
    Key::new("log.format", Kind::Text, "text", "Format of Sextant's own log: `text` or `json`.");

/// Rejects a mistyped level, which `EnvFilter` would read as the name of the only module to log.
fn check_level(filter: &str) -> Result<(), String> {
    let words = || filter.split(',').map(str::trim).filter(|word| !word.is_empty());
    let has_level = words().any(|word| word.parse::<LevelFilter>().is_ok());
    match words().find(|word| !word.starts_with("sextant") && !word.contains(['=', ':', '['])) {
        Some(word) if !has_level => {
            Err(format!("{word:?} is not a log level; use error, warn, info, debug, trace or MODULE=LEVEL"))
        }
        _ => Ok(()),
    }
}

/// Initializes logging. Call once per process.
pub fn init(config: &Config) -> Result<(), String> {
    // openraft logs several errors for each message that a stopped member misses. `/ready`, the metrics and `sextant
    // status` report what matters. kube logs each error that it also returns.
    let filter = format!("openraft=off,kube_client=off,{}", config.text("log.level"));
    let filter = EnvFilter::try_new(filter).map_err(|e| format!("log.level: {e}"))?;
    let logs = fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match config.text("log.format") {
        "text" => logs.with_ansi(false).init(),
        "json" => logs.json().flatten_event(true).init(),
        other => return Err(format!("log.format: {other:?} is neither `text` nor `json`")),
    }
    Ok(())
}
