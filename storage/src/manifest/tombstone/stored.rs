//! The JSON of a tombstone's selectors and rules.

use serde::{Deserialize, Serialize};
use sextant_model::{MatchOp, Matcher};
use sextant_relabel::Condition;

const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredMatcher {
    name: String,
    op: String,
    value: String,
}

impl StoredMatcher {
    fn new(matcher: &Matcher) -> Self {
        Self { name: matcher.name.clone(), op: matcher.op.to_string(), value: matcher.value.clone() }
    }

    fn compile(self) -> Result<Matcher, String> {
        let op = OPS.into_iter().find(|op| op.to_string() == self.op);
        let op = op.ok_or_else(|| format!("unknown match operator {:?}", self.op))?;
        Matcher::new(self.name, op, self.value).map_err(|error| error.to_string())
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
enum StoredCondition {
    Always(bool),
    Matches(StoredMatcher),
    All(Vec<StoredCondition>),
    First { rules: Vec<(StoredCondition, bool)>, otherwise: bool },
}

impl StoredCondition {
    fn new(condition: &Condition) -> Self {
        match condition {
            Condition::Always(outcome) => Self::Always(*outcome),
            Condition::Matches(matcher) => Self::Matches(StoredMatcher::new(matcher)),
            Condition::All(parts) => Self::All(parts.iter().map(Self::new).collect()),
            Condition::First { rules, otherwise } => Self::First {
                rules: rules.iter().map(|(condition, outcome)| (Self::new(condition), *outcome)).collect(),
                otherwise: *otherwise,
            },
        }
    }

    /// It folds nothing, so that the compactor recognises its own tombstones.
    fn compile(self) -> Result<Condition, String> {
        Ok(match self {
            Self::Always(outcome) => Condition::Always(outcome),
            Self::Matches(matcher) => matcher.compile()?.into(),
            Self::All(parts) => {
                Condition::All(parts.into_iter().map(Self::compile).collect::<Result<_, _>>()?)
            }
            Self::First { rules, otherwise } => {
                let rules = rules.into_iter().map(|(condition, outcome)| Ok((condition.compile()?, outcome)));
                Condition::First { rules: rules.collect::<Result<_, String>>()?, otherwise }
            }
        })
    }
}

pub(super) mod selectors {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use super::{Matcher, StoredMatcher};

    pub fn serialize<S: Serializer>(all: &[Vec<Matcher>], s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(all.iter().map(|selector| Vec::from_iter(selector.iter().map(StoredMatcher::new))))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<Vec<Matcher>>, D::Error> {
        let stored = Vec::<Vec<StoredMatcher>>::deserialize(d)?.into_iter();
        let compiled = stored.map(|selector| selector.into_iter().map(StoredMatcher::compile).collect());
        compiled.collect::<Result<_, String>>().map_err(D::Error::custom)
    }
}

pub(super) mod rules {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    use super::{Condition, StoredCondition};

    pub fn serialize<S: Serializer>(rules: &Option<Condition>, s: S) -> Result<S::Ok, S::Error> {
        rules.as_ref().map(StoredCondition::new).serialize(s)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Condition>, D::Error> {
        StoredCondition::deserialize(d)?.compile().map(Some).map_err(D::Error::custom)
    }
}
