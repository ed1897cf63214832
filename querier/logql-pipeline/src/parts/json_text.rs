//! Determines which values of a template SQL's `line->>'a'` reads: those of that member, and earlier ones that may be invalid JSON.
//!
//! A number with leading zeros is invalid too, so the caller must not describe one as [`Holds::Digits`].

use sextant_model::{Holds, LinePart};

use super::Looks;
use crate::parse::find_json;

/// What is read for all of some top-level keys. Returns `None` if that is the whole line.
pub(super) fn of_json_texts<'a>(
    parts: &[LinePart<'_>],
    keys: impl Iterator<Item = &'a str>,
) -> Option<Looks> {
    let mut all = Looks { parts: vec![false; parts.len()], number: None, alike: Some(String::new()) };
    for key in keys {
        let Some(member) = Member::find(parts, key)? else {
            all.alike = all.alike.map(|alike| alike + "none\n");
            continue;
        };
        member
            .before
            .iter()
            .chain(member.values.iter().map(|(part, _)| part))
            .for_each(|part| all.parts[*part] = true);
        let own = match find_json(&member.text, &[key]) {
            _ if !member.before.is_empty() => None,
            Some(_) => {
                let places = Vec::from_iter(member.values.iter().map(|(_, at)| at - member.start));
                Some(format!("{:?} {places:?}\n", &member.text[member.start..]))
            }
            None => Some("none\n".to_owned()),
        };
        // Equal keys must also say which member each value belongs to.
        let ranks = Vec::from_iter(
            member.values.iter().map(|(part, _)| all.parts[..*part].iter().filter(|it| **it).count()),
        );
        all.alike = all.alike.zip(own).map(|(alike, own)| format!("{alike}{ranks:?} {own}"));
    }
    Some(all)
}

/// The first member of the top-level object that has some key.
#[derive(Default)]
struct Member {
    /// The line up to the member's end, with `0` for each value.
    text: String,
    /// The offset after its key.
    start: usize,
    /// The earlier parts that may end the parsing.
    before: Vec<usize>,
    /// Its parts that are values, with their offsets in the text.
    values: Vec<(usize, usize)>,
}

impl Member {
    /// The outer `None` means that the values decide the structure, and the inner one that no line has the key.
    fn find(parts: &[LinePart<'_>], key: &str) -> Option<Option<Self>> {
        match parts.first() {
            Some(LinePart::Text(text)) if text.starts_with('{') => {}
            Some(LinePart::Text(text)) if text.starts_with(|c: char| !c.is_whitespace()) => {
                return Some(None);
            }
            Some(LinePart::Text(_) | LinePart::Value(Holds::Word | Holds::Quoted | Holds::Any)) => {
                return None;
            }
            Some(LinePart::Value(_)) | None => return Some(None),
        }
        let (mut member, mut depth, mut is_key) = (Self::default(), 0, false);
        // The start of the current string.
        let (mut string, mut is_escaped) = (None::<usize>, false);
        for (i, part) in parts.iter().enumerate() {
            let fixed = match (part, string) {
                (LinePart::Text(fixed), _) => fixed,
                (LinePart::Value(Holds::Any), _) | (LinePart::Value(Holds::Word | Holds::Quoted), None) => {
                    return None;
                }
                (LinePart::Value(_), Some(_)) if is_key || is_escaped => return None,
                (LinePart::Value(holds), _) => {
                    let is_harmless = match string {
                        Some(start) => *holds != Holds::Quoted && !member.text[start..].contains('\\'),
                        None => holds.is_number() && is_alone(&member.text, parts.get(i + 1)),
                    };
                    match member.start {
                        0 => member.before.extend((!is_harmless).then_some(i)),
                        _ => member.values.push((i, member.text.len())),
                    }
                    member.text.push('0');
                    continue;
                }
            };
            for c in fixed.chars() {
                let at = member.text.len();
                match (c, string) {
                    (_, Some(_)) if is_escaped => is_escaped = false,
                    ('\\', Some(_)) if is_key => return None,
                    ('\\', Some(_)) => is_escaped = true,
                    ('"', Some(start)) => {
                        if std::mem::take(&mut is_key) && member.text[start..] == *key {
                            member.start = at + 1;
                        }
                        string = None;
                    }
                    ('"', None) => string = Some(at + 1),
                    (',' | '}' | ']', None) if depth == 1 && member.start > 0 => {
                        // Its value is the same before any of these.
                        member.text.push(',');
                        return Some(Some(member));
                    }
                    ('}' | ']', None) if depth == 1 => return Some(None),
                    ('{' | '[', None) => (depth, is_key) = (depth + 1, depth == 0),
                    ('}' | ']', None) => depth -= 1,
                    (',', None) => is_key = depth == 1,
                    _ => {}
                }
                member.text.push(c);
            }
        }
        Some((member.start > 0).then_some(member))
    }
}

/// Whether a number between some text and a part is a whole JSON value.
fn is_alone(before: &str, after: Option<&LinePart<'_>>) -> bool {
    before.strip_suffix('-').unwrap_or(before).ends_with([':', ',', '[', ' '])
        && matches!(after, Some(LinePart::Text(text)) if text.starts_with([',', '}', ']', ' ']))
}
