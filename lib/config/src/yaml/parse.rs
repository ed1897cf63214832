//! Builds the tree with serde-saphyr, within the limits.

use std::{borrow::Cow, fmt};

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{
    DuplicateKeyPolicy, Error as ParserError, ExternalMessageSource, NonFiniteFloatPolicy, Options, Spanned,
    budget::BudgetBreach,
    granit_parser::{ErrorKind as Scan, ScanError},
};

use super::{
    DEPTH_MAX, Error, NODES_MAX, NODES_PER_BYTE_MAX, Node, Value,
    repair::{misplaced_tab, repaired},
};
use crate::text::{self, BYTES_MAX};

/// The maximum number of bytes that are parsed again after repairs.
const REPARSED_BYTES_MAX: usize = 16 << 20;

/// Parses the only document that is not empty.
pub(super) fn root(text: &str) -> Result<Node, Error> {
    if text.len() > BYTES_MAX {
        return Err(text::Error::TooLarge.into());
    }
    let nodes_max = (NODES_PER_BYTE_MAX * (text.len() + 1)).min(NODES_MAX);
    let mut text = Cow::Borrowed(text);
    let mut reparsed = 0;
    let documents: Vec<Spanned<Parsed>> = loop {
        let error = match serde_saphyr::from_str_multiple_with_options(&text, options(nodes_max)) {
            Ok(documents) => break documents,
            Err(error) => error,
        };
        let scan = scan_error(error.original_error());
        reparsed += scan.map_or(0, |scan| scan.marker().index());
        match scan.filter(|_| reparsed <= REPARSED_BYTES_MAX).and_then(|scan| repaired(&text, scan)) {
            Some(repaired) => text = repaired.into(),
            None => {
                let tab = scan.and_then(|scan| misplaced_tab(&text, scan));
                let line = tab
                    .map(|at| text[..at].split('\n').count() as u64)
                    .or(error.location().map(|at| at.line()));
                let pasted = scan.and(line).and_then(|line| pasted_text(&text, line));
                return Err(
                    pasted.unwrap_or_else(|| Error::syntax(line, reason(error.original_error(), nodes_max)))
                );
            }
        }
    };
    let mut documents = documents.into_iter().map(|document| node(document, &text));
    let root = documents.next().unwrap_or(Node { line: 1, text: String::new(), value: Value::Null });
    match documents.next() {
        None => Ok(root),
        Some(second) => Err(Error::syntax(Some(second.line), "a second document begins; remove the `---`")),
    }
}

fn options(nodes_max: usize) -> Options {
    serde_saphyr::options! {
        // Expanded aliases count towards these limits, so the parser's other limits are not needed.
        budget: serde_saphyr::budget! {
            max_depth: DEPTH_MAX,
            flow_nesting_limit: DEPTH_MAX,
            max_nodes: nodes_max,
            max_total_scalar_bytes: BYTES_MAX,
            max_recorded_anchor_events: 2 * nodes_max,
            max_events: usize::MAX,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_merge_keys: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: usize::MAX },
        // `Node::entries` compares keys as typed, so that `07` and `7` differ.
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        legacy_octal_numbers: true,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        // Otherwise `password: !abc` would be an empty password.
        reject_unsupported_tags: true,
        with_snippet: false,
    }
}

fn scan_error(error: &ParserError) -> Option<&ScanError> {
    let ParserError::ExternalMessage { source, .. } = error else { return None };
    if let ExternalMessageSource::Parser(error) = source.as_ref() { Some(error) } else { None }
}

/// Finds what copying from a web page leaves behind, in the line of an error or the one before.
fn pasted_text(text: &str, error_line: u64) -> Option<Error> {
    let mut lines = (1..=error_line).zip(text.lines().map(|line| line.trim_start_matches([' ', '-'])));
    lines.find_map(|(number, line)| match line {
        _ if number + 1 < error_line => None,
        _ if line.starts_with("```") => Some(Error::syntax(Some(number), "remove the Markdown code fence")),
        _ if line.starts_with('\u{a0}') || line.contains(":\u{a0}") => {
            Some(Error::syntax(Some(number), "replace the no-break space (U+00A0) with a space"))
        }
        _ => None,
    })
}

/// Describes an error without the source text that the parser's messages may quote.
fn reason(error: &ParserError, nodes_max: usize) -> String {
    let too_deep = || format!("lists and mappings are nested more than {DEPTH_MAX} levels deep");
    let special = || "a value that starts with a special character must be in quotes".to_owned();
    if let Some(error) = scan_error(error) {
        return match error.kind() {
            Scan::RecursionLimitExceeded => too_deep(),
            Scan::UnexpectedCharacter { .. } => special(),
            Scan::TabInPlainScalar | Scan::TabInIndentation | Scan::TabInBlockIndentation => {
                "indent with spaces, not tabs".into()
            }
            _ => error.info(),
        };
    }
    match error {
        ParserError::Budget { breach: BudgetBreach::Depth { .. }, .. } => too_deep(),
        ParserError::Budget { breach: BudgetBreach::Documents { .. }, .. } => "too many documents".into(),
        ParserError::Budget { .. } => format!(
            "the file has more than {nodes_max} keys and values or {} MiB of text once aliases are expanded",
            BYTES_MAX >> 20
        ),
        ParserError::UnknownAnchor { .. } => format!("an alias has no anchor; {}", special()),
        ParserError::UnsupportedTag { .. } => format!("unknown tag; {}", special()),
        ParserError::RecursiveReferencesRequireWeakTypes { .. } => "an alias refers to itself".into(),
        ParserError::MergeValueNotMapOrSeqOfMaps { .. } => {
            "`<<` needs a mapping or a list of mappings".into()
        }
        _ => "a value is incomplete or does not match its tag".into(),
    }
}

/// A node as the parser reports it.
enum Parsed {
    /// A null, boolean or number, whose spelling is only in the source.
    Typed(Value),
    Text(String),
    List(Vec<Spanned<Parsed>>),
    Mapping(Vec<(Spanned<Parsed>, Spanned<Parsed>)>),
}

fn node(parsed: Spanned<Parsed>, source: &str) -> Node {
    let spelling = || {
        let span = parsed.defined.span();
        let start = usize::try_from(span.byte_offset()?).ok()?;
        source.get(start..)?.get(..usize::try_from(span.byte_len()?).ok()?)
    };
    let (text, value) = match parsed.value {
        // Quotes occur after a tag, as in `!!int "1"`.
        Parsed::Typed(value) => (spelling().unwrap_or_default().trim_matches(['"', '\'']).to_owned(), value),
        Parsed::Text(text) => (text, Value::Text),
        Parsed::List(items) => {
            (String::new(), Value::List(items.into_iter().map(|item| node(item, source)).collect()))
        }
        Parsed::Mapping(entries) => {
            let entries = entries.into_iter().map(|(key, value)| (node(key, source), node(value, source)));
            (String::new(), Value::Mapping(entries.collect()))
        }
    };
    Node { line: parsed.defined.line(), text, value }
}

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Any)
    }
}

struct Any;

impl<'de> Visitor<'de> for Any {
    type Value = Parsed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Bool(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Integer(value.into())))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Integer(value.into())))
    }

    fn visit_i128<E>(self, value: i128) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Float(value as f64)))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Float(value as f64)))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Parsed, E> {
        Ok(Parsed::Typed(Value::Float(value)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Parsed, E> {
        Ok(Parsed::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Parsed, A::Error> {
        std::iter::from_fn(|| list.next_element().transpose()).collect::<Result<_, _>>().map(Parsed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut mapping: A) -> Result<Parsed, A::Error> {
        std::iter::from_fn(|| mapping.next_entry().transpose()).collect::<Result<_, _>>().map(Parsed::Mapping)
    }
}
