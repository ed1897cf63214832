//! Profiles in JSON: speedscope files, and the `.cpuprofile` files of V8. Both become a call tree first.

mod speedscope;
mod v8;

use hashbrown::HashMap;
use serde::{Deserialize, de::IgnoredAny};

use crate::{
    Limits, Profile, Sample, ValueType,
    builder::Builder,
    error::{Result, malformed},
    folded, names,
};

/// The keys that tell the formats apart.
#[derive(Deserialize)]
struct Keys {
    profiles: Option<IgnoredAny>,
    nodes: Option<IgnoredAny>,
    head: Option<IgnoredAny>,
}

/// Whether a file starts like an object. A folded stack may start with a brace too, as PHP's `{main}` does.
pub(crate) fn is_json(file: &[u8]) -> bool {
    let is_padding = |byte: &u8| byte.is_ascii_whitespace() || b"\0\xef\xbb\xbf\xfe\xff".contains(byte);
    file.iter().filter(|byte| !is_padding(byte)).take(2).eq(b"{\"")
}

/// `suffix` is the kind of profile that the sender names. It and `period_ns` apply unless the file's unit contradicts them.
pub(crate) fn decode(file: &[u8], suffix: &str, period_ns: i64, limits: &Limits<'_>) -> Result<Vec<Profile>> {
    let text = &*folded::text_of(file, limits)?;
    // What an object, a list and a number take in a vector that has just doubled.
    let parsed_bytes = |byte| match byte {
        b'{' => 256,
        b'[' => 80,
        b',' => 16,
        _ => 2,
    };
    limits.charge(text.bytes().map(parsed_bytes).sum())?;
    match serde_json::from_str(text).map_err(|e| malformed(e).within("cannot read the JSON profile"))? {
        Keys { profiles: Some(_), .. } => speedscope::decode(text, suffix, period_ns, limits)
            .map_err(|e| e.within("cannot read the speedscope file")),
        Keys { nodes, head, .. } if nodes.is_some() || head.is_some() => {
            let profile = v8::decode(text, nodes.is_none(), suffix, limits);
            Ok(vec![profile.map_err(|e| e.within("cannot read the .cpuprofile"))?])
        }
        _ => Err(malformed(
            "the JSON has neither speedscope's \"profiles\" nor the \"nodes\" or \"head\" of a .cpuprofile",
        )),
    }
}

#[derive(Clone, Copy, Default)]
struct Node {
    parent: usize,
    frame: u32,
    count: f64,
    value: f64,
}

/// Sums samples by stack.
struct Tree<'a> {
    builder: Builder<'a>,
    limits: &'a Limits<'a>,
    name: &'static str,
    period_type: ValueType,
    nodes: Vec<Node>,
    children: HashMap<(usize, u32), usize>,
}

/// The empty stack.
const ROOT: usize = 0;

fn is_time(kind: &ValueType) -> bool {
    kind.unit == "nanoseconds"
}

impl<'a> Tree<'a> {
    fn new(suffix: &str, limits: &'a Limits<'a>) -> Result<Self> {
        let (name, sample_type, period_type) = names::of_suffix(suffix);
        let types = [sample_type].into_iter().chain(Some(period_type.clone()).filter(is_time));
        let builder = Builder::new(types.collect(), limits)?;
        Ok(Self {
            builder,
            limits,
            name,
            period_type,
            nodes: vec![Node::default()],
            children: HashMap::new(),
        })
    }

    fn child(&mut self, parent: usize, frame: u32) -> Result<usize> {
        let child = *self.children.entry((parent, frame)).or_insert(self.nodes.len());
        if child == self.nodes.len() {
            self.limits.charge(4 * size_of::<Node>())?;
            self.nodes.push(Node { parent, frame, ..Node::default() });
        }
        Ok(child)
    }

    /// Adds `count` samples that together have `value`. Only profiles of time keep the count.
    fn add(&mut self, node: usize, count: f64, value: f64) {
        self.nodes[node].count += count;
        self.nodes[node].value += value;
    }

    fn finish(self) -> Result<Profile> {
        let Self { mut builder, name, period_type, nodes, .. } = self;
        let (mut count, mut total) = (0.0_f64, 0.0_f64);
        for (id, node) in nodes.iter().enumerate().filter(|(_, node)| node.count + node.value > 0.0) {
            let callers = std::iter::successors(Some(id), |id| Some(nodes[*id].parent));
            let stack = builder.stack(callers.take_while(|id| *id != ROOT), |_, id| Ok(nodes[id].frame))?;
            // Rounding the running totals loses no fractions.
            let step = |sum: f64, more: f64| ((sum + more).round() - sum.round()) as i64;
            let values = [step(count, node.count), step(total, node.value)];
            (count, total) = (count + node.count, total + node.value);
            let values = values[usize::from(!is_time(&period_type))..].to_vec();
            builder.add(Sample { stack, values, ..Sample::default() })?;
        }
        if total >= i64::MAX as f64 {
            return Err(malformed("the sum of the samples overflows"));
        }
        let period = if is_time(&period_type) && count > 0.0 { (total / count).round() as i64 } else { 1 };
        Ok(Profile { name: name.to_owned(), period_type, period, ..builder.finish() })
    }
}
