//! Turns keys into command-line flags.

use std::{ffi::OsString, fmt::Write};

use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::{Key, Kind, flag_name, removed::REMOVED};

const CONFIG_HELP: &str = "YAML file with settings";
const SOURCES_HELP: &str = "\
Every setting is also a key of the YAML file (--config) and an environment variable:
--agent.node-name is agent.node_name in the file and SEXTANT_AGENT_NODE_NAME in the environment.
Flags override the environment, which overrides the file.";

/// Adds `--config`, `--print-config` and a flag for each key, which subcommands accept too. Only `--help` lists them.
pub fn with_settings(command: Command, keys: &[Key]) -> Command {
    let mut command = command
        .arg(
            Arg::new("config")
                .long("config")
                .global(true)
                .hide_short_help(true)
                .value_name("FILE")
                .help(CONFIG_HELP)
                .env("SEXTANT_CONFIG"),
        )
        .arg(
            Arg::new("print-config")
                .long("print-config")
                .global(true)
                .hide_short_help(true)
                .action(ArgAction::SetTrue)
                .help("Print the effective settings with secrets hidden, then exit"),
        );
    for key in keys {
        let heading = match key.path.split_once('.') {
            Some((role, _)) => format!("{role} settings"),
            None => "General settings".to_owned(),
        };
        let mut arg = Arg::new(key.path)
            .long(flag_name(key.path))
            .global(true)
            .hide_short_help(true)
            .value_name(value_name(key.kind))
            .help(with_default(key.doc, key))
            .help_heading(heading);
        if key.kind == Kind::Bool {
            arg = arg.num_args(0..=1).default_missing_value("true").require_equals(true);
        }
        command = command.arg(arg);
    }
    // They are accepted here, so that `Config::load` can name their replacement.
    command.args(REMOVED.iter().map(|removed| {
        let arg = Arg::new(removed.path).long(flag_name(removed.path)).global(true).hide(true);
        arg.num_args(0..=1).default_missing_value("true")
    }))
}

/// Ends a command's `-h` with the settings that most of its users need. `common` has the path and a summary of each.
pub fn with_common_settings(command: Command, keys: &[Key], common: &[(&str, &str)]) -> Command {
    let mut rows = vec![("--config <FILE>".to_owned(), CONFIG_HELP.to_owned())];
    for (path, summary) in common {
        let key = keys.iter().find(|key| key.path == *path).expect("a common setting is a declared key");
        let flag = flag_name(path);
        rows.push(match key.kind {
            Kind::Bool => (format!("--{flag}"), (*summary).to_owned()),
            kind => (format!("--{flag} <{}>", value_name(kind)), with_default(summary, key)),
        });
    }
    let width = rows.iter().map(|(flag, _)| flag.len()).max().unwrap_or(0);
    let styles = command.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut text = format!("{header}Common settings:{header:#}\n");
    for (flag, summary) in rows {
        let _ = writeln!(text, "  {literal}{flag:width$}{literal:#}  {summary}");
    }
    text.push_str("\n--help lists all settings, and --print-config prints their values.");
    command.after_help(text).after_long_help(SOURCES_HELP)
}

fn with_default(help: &str, key: &Key) -> String {
    if key.default.is_empty() { help.to_owned() } else { format!("{help} [default: {}]", key.default) }
}

fn value_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "BOOL",
        Kind::Listen => "ADDRESS",
        Kind::Duration => "DURATION",
        Kind::Bytes => "BYTES",
        Kind::Integer => "N",
        _ => "TEXT",
    }
}

/// Rewrites `--flag true` to `--flag=true`. Boolean flags require `=` so that they do not consume a role name.
pub fn join_booleans(keys: &[Key], args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let is_boolean = |arg: &OsString| {
        keys.iter().any(|k| k.kind == Kind::Bool && *arg == *format!("--{}", flag_name(k.path)))
    };
    let mut joined: Vec<OsString> = Vec::new();
    for arg in args {
        match joined.last_mut() {
            Some(flag) if (arg == "true" || arg == "false") && is_boolean(flag) => {
                flag.extend([OsString::from("="), arg])
            }
            _ => joined.push(arg),
        }
    }
    joined
}

/// The settings on a command line.
pub struct Given<'a> {
    pub file: Option<&'a str>,
    /// As [`crate::Config::load`] takes them.
    pub flags: Vec<(String, String)>,
    pub print_config: bool,
}

impl<'a> Given<'a> {
    /// Reads what [`with_settings`] declared.
    pub fn of(keys: &[Key], matches: &'a ArgMatches) -> Self {
        let flag = |path: &str| Some((flag_name(path), matches.get_one::<String>(path)?.clone()));
        let paths = keys.iter().map(|key| key.path).chain(REMOVED.iter().map(|removed| removed.path));
        Self {
            file: matches.get_one::<String>("config").map(String::as_str),
            flags: paths.filter_map(flag).collect(),
            print_config: matches.get_flag("print-config"),
        }
    }
}
