//! SQL's `line->>'a'`, as a label that a pipeline of [`LabelUse::Apart`](crate::LabelUse::Apart) extracts when it is read.
//!
//! Unlike `| json`, it has no value after a syntax error. It uses the parser of SQL's functions, so both agree.

use jiter::{Jiter, Peek};

use super::Input;
use crate::{
    labels::LabelId,
    text::{Span, keep},
};

const PREFIX: &str = "line";
const STEP: &str = "->";
const KEY: &str = ",";
/// Precedes a value that is empty or begins with this, because an empty label is a missing one.
const MARK: char = '\0';

/// The name of the label for `line #> keys #> … #>> keys`. Returns `None` if there is no such label.
pub fn json_label(steps: &[Vec<&str>]) -> Option<String> {
    // A number may be the index of an array.
    let is_plain = |key: &&str| !key.contains(STEP) && !key.contains(KEY) && key.parse::<isize>().is_err();
    let is_valid =
        !steps.is_empty() && steps.iter().all(|keys| !keys.is_empty() && keys.iter().all(is_plain));
    is_valid.then(|| steps.iter().fold(PREFIX.to_owned(), |name, keys| name + STEP + &keys.join(KEY)))
}

pub fn is_json_label(name: &str) -> bool {
    steps_of(name).is_some()
}

fn steps_of(name: &str) -> Option<&str> {
    name.strip_prefix(PREFIX)?.strip_prefix(STEP)
}

/// Whether a [`json_label`] has this text as it is.
pub fn is_verbatim_json(text: &str) -> bool {
    !text.is_empty() && !text.starts_with(MARK)
}

/// The text that the value of a [`json_label`] stands for.
pub fn json_text(value: &str) -> &str {
    value.strip_prefix(MARK).unwrap_or(value)
}

/// The labels and their steps.
#[derive(Clone, Debug)]
pub(crate) struct JsonTexts(Vec<(LabelId, Vec<Vec<String>>)>);

impl JsonTexts {
    pub(crate) fn new<'a>(labels: impl Iterator<Item = (LabelId, &'a str)>) -> Self {
        let keys = |step: &str| step.split(KEY).map(str::to_owned).collect();
        Self(
            labels
                .filter_map(|(id, name)| Some((id, steps_of(name)?.split(STEP).map(keys).collect())))
                .collect(),
        )
    }

    pub(crate) fn outer_keys(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, steps)| &*steps[0][0])
    }

    pub(crate) fn run(&self, input: &mut Input<'_>) {
        for (id, steps) in &self.0 {
            let Some((json, mut jiter, peek)) = follow(input.text, steps) else { continue };
            let text = match peek {
                Peek::Null => None,
                Peek::String => jiter.known_str().ok(),
                _ => whole_value(json, jiter, peek),
            };
            let Some(text) = text else { continue };
            let start = input.scratch.len();
            input.scratch.extend((!is_verbatim_json(text)).then_some(MARK));
            let value = keep(input.scratch, text);
            input.labels.replace(*id, false, Span { start, ..value });
        }
    }
}

/// The text that the last step reads, and a parser before its value.
fn follow<'j>(mut json: &'j str, steps: &[Vec<String>]) -> Option<(&'j str, Jiter<'j>, Peek)> {
    let (last, before) = steps.split_last()?;
    for keys in before {
        let (jiter, peek) = find(json, keys)?;
        json = whole_value(json, jiter, peek)?;
    }
    find(json, last).map(|(jiter, peek)| (json, jiter, peek))
}

/// A parser before the value that some keys lead to.
pub(crate) fn find<'j>(json: &'j str, keys: &[impl AsRef<str>]) -> Option<(Jiter<'j>, Peek)> {
    let mut jiter = Jiter::new(json.as_bytes());
    let mut peek = jiter.peek().ok()?;
    for key in keys {
        let mut is_it = (peek == Peek::Object).then(|| jiter.known_object().ok()?)?? == key.as_ref();
        while !is_it {
            jiter.next_skip().ok()?;
            is_it = jiter.next_key().ok()?? == key.as_ref();
        }
        peek = jiter.peek().ok()?;
    }
    Some((jiter, peek))
}

fn whole_value<'j>(json: &'j str, mut jiter: Jiter<'j>, peek: Peek) -> Option<&'j str> {
    let start = jiter.current_index();
    jiter.known_skip(peek).ok()?;
    json.get(start..jiter.current_index())
}
