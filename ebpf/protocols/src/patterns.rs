//! The routes that an operator has declared, such as `/patients/{name}/conditions/*`.

use smol_str::SmolStr;

use crate::{Request, path};

const PATTERNS_MAX: usize = 500;
const PATTERN_BYTES_MAX: usize = 200;

/// The more specific comes first.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Segment {
    Literal(SmolStr),
    Any,
    Rest,
}

/// Route patterns. If several match, the first segment in which they differ decides.
#[derive(Clone, Debug, Default)]
pub struct Patterns(Vec<(Vec<Segment>, SmolStr)>);

impl Patterns {
    /// `{name}`, `:name` and `*` match one segment, and a last `*` any number. An error names the pattern and its fault.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let parse = |text| parse(text).map_err(|fault| format!("the route {text:?} {fault}"));
        let mut patterns = patterns.into_iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        if patterns.len() > PATTERNS_MAX {
            return Err(format!("{} routes exceed the limit of {PATTERNS_MAX}", patterns.len()));
        }
        patterns.sort();
        Ok(Self(patterns))
    }

    /// Replaces the route and the path of an HTTP request by the pattern that matches. Returns whether one does.
    pub fn apply(&self, request: &mut Request) -> bool {
        if self.0.is_empty() || !request.protocol.has_http_semantics() || request.target.is_empty() {
            return false;
        }
        let path: Vec<_> = segments(&request.target).collect();
        let found = self.0.iter().find(|(pattern, _)| matches(pattern, &path));
        found.map(|(_, route)| request.set_path(route.clone())).is_some()
    }
}

/// Many servers ignore empty segments and case, so neither may let a value escape its mask.
fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

fn matches(pattern: &[Segment], path: &[&str]) -> bool {
    let has_rest = pattern.last() == Some(&Segment::Rest);
    (pattern.len() == path.len() || (has_rest && path.len() + 1 >= pattern.len()))
        && pattern.iter().zip(path).all(|(expected, segment)| match expected {
            Segment::Literal(text) => text.eq_ignore_ascii_case(segment),
            _ => true,
        })
}

fn parse(text: &str) -> Result<(Vec<Segment>, SmolStr), String> {
    if !text.starts_with('/') {
        return Err("must start with a slash".into());
    }
    let count = segments(text).count();
    if text.len() > PATTERN_BYTES_MAX || count > path::SEGMENTS_MAX {
        return Err(format!(
            "may have at most {PATTERN_BYTES_MAX} bytes and {} segments",
            path::SEGMENTS_MAX
        ));
    }
    let (mut pattern, mut shown) = (Vec::new(), Vec::new());
    for mut segment in segments(text) {
        let variable = segment.strip_prefix(':').or_else(|| segment.strip_prefix('{')?.strip_suffix('}'));
        let is_reserved = |c: char| "{}*?#;".contains(c) || c.is_whitespace() || c.is_control();
        pattern.push(match variable {
            None if segment == "*" && pattern.len() + 1 == count => Segment::Rest,
            None if segment == "*" => Segment::Any,
            _ if variable.unwrap_or(segment).contains(is_reserved) => {
                return Err(format!(
                    "has {segment:?}, but a segment must be plain text, {{name}}, :name or *"
                ));
            }
            Some(_) => Segment::Any,
            None => {
                // Paths have lost what looks like a value before they are matched.
                segment = if path::is_name(segment.as_bytes()) { segment } else { "{id}" };
                Segment::Literal(segment.into())
            }
        });
        shown.push(segment);
    }
    Ok((pattern, format!("/{}", shown.join("/")).into()))
}
