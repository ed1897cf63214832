//! Finds the application's frames in the stack trace of an exception.

use std::sync::LazyLock;

use regex::Regex;
use sextant_kubernetes::clip;

use crate::load::profiles::{LIBRARY_PATHS, RUNTIME_PREFIXES};

/// Outer frames tell how the code was reached, not what broke.
pub const FRAMES_MAX: usize = 3;
/// Marks a line that was cut, and so names no frame.
pub const CUT: char = '…';
const NAME_CHARS_MAX: usize = 300;
/// Stack traces of the JVM, .NET and trimmed Go builds have no paths that would tell libraries apart.
const LIBRARY_PREFIXES: &[&str] = &[
    "javax.",
    "jakarta.",
    "kotlin",
    "scala.",
    "com.sun.",
    "com.zaxxer.",
    "com.mysql.",
    "com.fasterxml.",
    "org.apache.",
    "org.springframework.",
    "org.hibernate.",
    "org.postgresql.",
    "org.eclipse.",
    "io.netty.",
    "io.grpc.",
    "io.opentelemetry.",
    "reactor.",
    "Microsoft.",
    "Npgsql.",
    "go.opentelemetry.io/",
    "net/http.",
    "database/sql.",
    "encoding/",
    "reflect.",
    "sort.",
    "runtime/",
];
/// The places of packages, of Go modules with a version, and of JavaScript's built-in functions.
const PACKAGE_PATHS: &[&str] = &["site-packages", "/gems/", "/vendor/", "@v", "(<anonymous>)", "(index "];
const PYTHON_HEADER: &str = "Traceback (most recent call last)";

/// A frame of Python; of Ruby; of PHP; of Go; and of Java, .NET or JavaScript. The groups name it.
static FRAME: LazyLock<Regex> = LazyLock::new(|| {
    let frames = [
        r#"[ \t|]*File "(?:.*[/\\])?(.*)", line [0-9]+, in (.*)"#,
        r"(?:.*[/ \t])?(.*\.rb):[0-9]+:in [`']([^'\n]*)'",
        r"#[0-9]+ .*\([0-9]+\): ([^(\n]*)",
        r"([^ \t\r\n]+?)(?:\([^()\n]*\))?\r?\n\t.*\.go:[0-9]+",
        r"[ \t]+at (?:async )?([^(\r\n]*).*",
    ];
    Regex::new(&format!("(?m)^(?:{})", frames.join("|"))).expect("it is a valid constant")
});
/// Positions, addresses, the numbers that compilers give to closures and proxies, and the hashes of builds.
static UNSTABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?:[:$|]|__|Proxy|DisplayClass|\.func)[0-9]+(?:[_.][0-9]+)*|0x[0-9a-f]+|\$\$[0-9a-f]{6,}|[-./][0-9a-f]{8,}")
        .expect("it is a valid constant")
});
static TYPE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?m)(?:^[ |]*|[":.] )([A-Za-z0-9_.$]*(?:Exception|Error))(?::|\r?$| [\[(])"#)
        .expect("it is a valid constant")
});

/// The first type of exception that a logged stack trace names.
pub fn exception_type(stack: &str) -> Option<&str> {
    Some(TYPE.captures(stack)?.get(1)?.as_str())
}

/// The innermost first. One handler wraps many different exceptions, so the root cause leads, and the wrapper has the last place.
pub fn application_frames(stack: &str) -> Vec<String> {
    let mut chain = chain(stack).into_iter().filter(|frames| !frames.is_empty());
    let mut frames = chain.next().unwrap_or_default();
    if let Some(outermost) = chain.next_back() {
        frames.truncate(FRAMES_MAX - 1);
        frames.extend(outermost);
        frames.dedup();
    }
    frames.truncate(FRAMES_MAX);
    frames
}

/// The frames of each chained exception, the root cause first. .NET prints them in that order, so they need no splitting.
fn chain(stack: &str) -> Vec<Vec<String>> {
    if stack.contains(PYTHON_HEADER) {
        // The frames of an exception group only wait for its members, which follow this line.
        let members = stack.rsplit("+-+-").next().unwrap_or(stack);
        return members.split(PYTHON_HEADER).map(|one| frames(one).into_iter().rev().collect()).collect();
    }
    // In Go, the frames above `panic` are those that recovered from it.
    let after_panic = stack.rsplit_once("\npanic(").and_then(|(_, rest)| rest.split_once('\n'));
    let stack = after_panic.map_or(stack, |(_, rest)| rest);
    let exceptions = stack.rsplit("\nCaused by: ").flat_map(|part| part.rsplit("[cause]: "));
    exceptions.filter_map(|one| one.split("\tSuppressed: ").next()).map(frames).collect()
}

/// In the order of the text.
fn frames(exception: &str) -> Vec<String> {
    let whole = FRAME.captures_iter(exception).filter(|found| !found[0].contains(CUT));
    let mut frames = Vec::from_iter(whole.filter_map(|found| {
        let name = Vec::from_iter(found.iter().skip(1).flatten().map(|part| part.as_str().trim())).join(" ");
        let is_library = LIBRARY_PATHS.iter().chain(PACKAGE_PATHS).any(|path| found[0].contains(path))
            || RUNTIME_PREFIXES.iter().chain(LIBRARY_PREFIXES).any(|prefix| name.starts_with(prefix));
        (!is_library).then(|| clip(&UNSTABLE.replace_all(&name, ""), NAME_CHARS_MAX))
    }));
    // The depth of a recursion varies.
    frames.dedup();
    frames
}
