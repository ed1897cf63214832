//! Recognises secret values outside Secrets, by their names or by the text around them.

use std::ops::Range;

use crate::ObjectRef;

const REDACTED: &str = "[redacted]";

/// Endings of a field's name. Fields such as `tlsSecret` and `secretKey` refer to a Secret, and stay readable.
const FIELDS: &[&str] =
    &["apikey", "clientsecret", "passphrase", "passwd", "password", "privatekey", "secretaccesskey", "token"];

/// Endings of any word in a variable's name.
const WORDS: &[&str] =
    &["apikey", "credential", "credentials", "passphrase", "passwd", "password", "secret", "token"];

/// Last words of a variable that holds a secret value.
const LAST_WORDS: &[&str] =
    &["accesskey", "auth", "authorization", "dsn", "pass", "privatekey", "pw", "pwd", "salt", "secretkey"];

/// Last words of a variable that only says something about a secret value.
const HARMLESS: &[&str] = &[
    "dir",
    "enabled",
    "endpoint",
    "expiry",
    "file",
    "length",
    "limit",
    "name",
    "namespace",
    "path",
    "seconds",
    "timeout",
    "ttl",
    "type",
    "uri",
    "url",
];

/// Endings of a parameter's name in a URL, a connection string or a properties file.
const PARAMETERS: &[&str] = &["api_key", "apikey", "client_secret", "passwd", "password", "pwd", "token"];

/// After these, a message may quote a Secret: as JSON, escaped JSON, YAML, or Go's formats.
const QUOTES: &[&str] =
    &["data\":", "data\\\":", "data\\\\\\\":", "data:map[", "data:\n", "data: {", "invalid value:"];

/// Whether a field of any object holds a secret value.
pub(crate) fn is_secret_field(name: &str) -> bool {
    let name: String =
        name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect();
    FIELDS.iter().any(|ending| name.ends_with(ending))
}

/// Whether a flag or a key of a ConfigMap holds a secret value.
pub(crate) fn is_secret_setting(name: &str) -> bool {
    // Such a key becomes an environment variable.
    if !name.contains(|c: char| c.is_ascii_lowercase()) {
        return is_secret_variable(name);
    }
    let lower = name.to_ascii_lowercase();
    match words(&lower).as_slice() {
        [.., "access" | "encryption" | "secret" | "signing", "key"] | [.., "secret"] => true,
        _ => is_secret_field(name),
    }
}

/// Whether an environment variable holds a secret value.
pub(crate) fn is_secret_variable(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    match words(&lower).as_slice() {
        [.., last] if HARMLESS.contains(last) => false,
        [.., last] if LAST_WORDS.contains(last) => true,
        [_, .., "key"] | [.., "key", "base"] => true,
        all => is_secret_field(name) || all.iter().any(|word| WORDS.iter().any(|end| word.ends_with(end))),
    }
}

/// Whether a key within a configuration file holds a secret value.
pub(crate) fn is_secret_key(name: &str, value: &str) -> bool {
    if is_secret_setting(name) {
        return true;
    }
    let mut spaced = String::new();
    for c in name.chars() {
        spaced.extend(c.is_ascii_uppercase().then_some('_').into_iter().chain([c.to_ascii_lowercase()]));
    }
    match words(&spaced).as_slice() {
        // These are nginx's.
        ["proxy" | "fastcgi" | "grpc" | "scgi" | "uwsgi", "pass"] => false,
        [.., "auth"] if value.contains("://") => false,
        [.., "key", "base"] => true,
        // Unlike the key of a cache or of a label, a random one has digits.
        [_, .., "key"] => is_secret_setting(&spaced) || value.contains(|c: char| c.is_ascii_digit()),
        [.., last] => LAST_WORDS.contains(last) || WORDS.iter().any(|end| last.ends_with(end)),
        [] => false,
    }
}

fn words(name: &str) -> Vec<&str> {
    name.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty()).collect()
}

/// Whether text holds a private key, or the manifest of a Secret.
pub(crate) fn holds_secret(text: &str) -> bool {
    let is_filler = |c: char| c.is_whitespace() || "\"'\\".contains(c);
    let values_of = |name: &'static str| {
        text.split(name).skip(1).filter_map(move |rest| rest.trim_start_matches(is_filler).strip_prefix(':'))
    };
    let is_secret = |value: &str| {
        let rest = value.trim_start_matches(is_filler).strip_prefix("Secret");
        rest.is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
    };
    // Every manifest has `metadata`, which does not count.
    let has_data = || values_of("data").count() > values_of("metadata").count();
    text.contains("PRIVATE KEY-----")
        || (text.contains("Secret")
            && values_of("kind").any(is_secret)
            && (has_data() || values_of("stringData").next().is_some()))
}

/// The passwords in URLs and connection strings, such as `postgres://user:password@host` and `Server=db;Password=…`, in order.
pub(crate) fn url_passwords(text: &str) -> Vec<Range<usize>> {
    let password = |(at, separator): (usize, &str)| {
        let start = at + separator.len();
        let authority = text.get(start..)?.split(|c: char| c.is_whitespace() || "/\"".contains(c)).next()?;
        let (user, password) = authority.rsplit_once('@')?.0.split_once(':')?;
        let start = start + user.len() + 1;
        (!password.is_empty() && !is_reference(password)).then_some(start..start + password.len())
    };
    let parameter = |(at, _): (usize, &str)| {
        let (before, after) = (&text.as_bytes()[..at], text.get(at + 1..)?);
        let is_named =
            |name: &&str| before[at.saturating_sub(name.len())..].eq_ignore_ascii_case(name.as_bytes());
        let value = PARAMETERS
            .iter()
            .any(is_named)
            .then(|| after.split(|c: char| c.is_whitespace() || "&;\"'\\".contains(c)).next())??;
        // Scripts assign variables, paths and the output of commands.
        (!matches!(value, "" | "~") && !value.starts_with(['$', '/', '`', '=', '{']))
            .then_some(at + 1..at + 1 + value.len())
    };
    let in_urls = text.match_indices("://").filter_map(password);
    merged(in_urls.chain(text.match_indices('=').filter_map(parameter)).collect())
}

/// Sorts ranges, and joins those that overlap.
pub(crate) fn merged(mut found: Vec<Range<usize>>) -> Vec<Range<usize>> {
    found.sort_by_key(|range| range.start);
    found.dedup_by(|next, first| {
        let overlaps = next.start <= first.end;
        first.end = if overlaps { first.end.max(next.end) } else { first.end };
        overlaps
    });
    found
}

/// Whether a value is only `$(NAME)` or `${NAME}`.
pub(crate) fn is_reference(value: &str) -> bool {
    let name = value.strip_prefix('$').and_then(|v| v.strip_prefix(['(', '{'])?.strip_suffix([')', '}']));
    name.is_some_and(|name| name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_'))
}

/// An event's message about an object, without the values of Secrets that it may quote.
pub fn redact_message(message: &str, about: &ObjectRef) -> String {
    let is_secret = about.kind == "Secret";
    let mut message = without_quoted_secret(message, is_secret).unwrap_or_else(|| message.to_owned());
    for password in url_passwords(&message).into_iter().rev() {
        message.replace_range(password, REDACTED);
    }
    if !is_secret {
        return message;
    }
    // A value may itself contain quotes, so everything from the first unknown quotation to the last quote goes.
    let is_known = |text: &str| {
        let name = text.strip_prefix(&about.namespace).and_then(|rest| rest.strip_prefix('/'));
        text == about.namespace || name.unwrap_or(text) == about.name
    };
    let is_quote = |c: char| "\"'`".contains(c);
    let mut rest = message.as_str();
    while let Some((_, quoted)) = rest.split_once(is_quote) {
        match quoted.split_once(is_quote) {
            Some((text, after)) if is_known(text) => rest = after,
            _ => {
                let start = message.strip_suffix(quoted).unwrap_or_default();
                let end = quoted.rfind(is_quote).and_then(|at| quoted.get(at..)).unwrap_or_default();
                return format!("{start}{REDACTED}{end}");
            }
        }
    }
    message
}

/// The start of a message, if the rest may quote a Secret.
pub(crate) fn without_quoted_secret(message: &str, is_about_secret: bool) -> Option<String> {
    let lower = message.to_ascii_lowercase();
    if !is_about_secret && !lower.contains("secret") {
        return None;
    }
    let end = QUOTES.iter().filter_map(|quote| Some(lower.find(quote)? + quote.len())).min()?;
    Some(format!("{} {REDACTED}", message.get(..end)?.trim_end()))
}
