//! Determines which values of a line template a pipeline reads.
//!
//! `| json | status="503"` reads one value. Lines with the same template and status give the same result, whatever else
//! they contain. A caller that knows the templates can run the pipeline once per status.

mod automaton;
mod json;
mod json_text;
mod logfmt;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sextant_model::{LineFilter, LinePart};

pub(crate) use self::automaton::{Automaton, LazyAutomaton, Reader as AutomatonReader};
use self::{
    json::of_json,
    json_text::of_json_texts,
    logfmt::{Reads, of_logfmt},
};
use crate::{
    format::Assignment,
    needs::{EXTRACTED, Needs},
    parse::{LogfmtFields, alike_objects},
    pipeline::Pipeline,
    stage::Stage,
};

/// The values of a line template that a pipeline reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Looks {
    /// For each part, whether its value can affect the result. Other values can be replaced by `0`.
    pub parts: Vec<bool>,
    /// The part whose literal number may become the line's value and affects nothing else.
    pub number: Option<usize>,
    /// An equivalence key. Templates with the same key give the same result if the values that are read are equal.
    pub alike: Option<String>,
}

impl Pipeline {
    /// Returns what the pipeline reads from lines with these parts, or `None` if it needs the whole line.
    pub fn looks_at(&self, parts: &[LinePart<'_>]) -> Option<Looks> {
        if self.inputs.contains("__error_details__") {
            return None;
        }
        let mut looks = Looks { parts: vec![false; parts.len()], ..Looks::default() };
        for filter in &self.first {
            filter.automaton()?.looks_at(parts, &mut looks.parts)?;
        }
        let mut parsers = 0;
        for stage in &self.stages {
            let own = match stage {
                Stage::Labels(_) | Stage::Drop(_) | Stage::Keep(_) => continue,
                Stage::LabelFormat(all) if all.iter().all(|a| matches!(a, Assignment::Rename(..))) => {
                    continue;
                }
                parser => self.parser_looks_at(parser, parts)?,
            };
            parsers += 1;
            // These shortcuts hold for a single parser, but not for several or for line filters.
            let is_alone = parsers == 1;
            looks.number = own.number.filter(|at| is_alone && !looks.parts[*at]);
            looks.alike = own.alike.filter(|_| is_alone && self.first.is_empty());
            looks.parts.iter_mut().zip(own.parts).for_each(|(all, own)| *all |= own);
        }
        Some(looks)
    }

    /// Like `looks_at`, for one parser stage.
    fn parser_looks_at(&self, parser: &Stage, parts: &[LinePart<'_>]) -> Option<Looks> {
        // If two values have the same name, the first wins.
        let number = |wanted: &[bool], numbers: &[(usize, String)], key: Option<&str>| {
            let of_key: Vec<_> = numbers.iter().filter(|(_, own)| Some(own.as_str()) == key).collect();
            let [(at, _)] = of_key[..] else { return None };
            (!wanted[..*at].contains(&true)).then_some(*at)
        };
        match parser {
            Stage::Json(json) => {
                let names = Names::of(json.names())?;
                let (wanted, numbers) = of_json(parts, &|_, key| names.may_have(key))?;
                let alike = alike_objects(parts, &wanted, &|key| names.may_have(key));
                Some(Looks { number: number(&wanted, &numbers, self.number()), parts: wanted, alike })
            }
            Stage::JsonPaths(paths) => {
                let keys = paths.outer_keys()?;
                let is_wanted = |key: &str| keys.contains(&key) || key.contains('\\');
                let (wanted, numbers) = of_json(parts, &|outer, _| is_wanted(outer))?;
                // This parser treats these lines differently from other non-objects.
                let alike = match parts.first() {
                    None => Some("empty".to_owned()),
                    Some(LinePart::Text(text)) if text.starts_with(['[', '"']) => Some("no keys".to_owned()),
                    _ => alike_objects(parts, &wanted, &is_wanted),
                };
                let key = self.number().and(self.unwrap.as_ref()).and_then(|u| paths.key_of(u.label));
                Some(Looks { number: number(&wanted, &numbers, key), parts: wanted, alike })
            }
            Stage::JsonTexts(texts) => of_json_texts(parts, texts.outer_keys()),
            Stage::Logfmt(logfmt) => {
                let (is_strict, lone) = (logfmt.strict, logfmt.keep_empty);
                let parts = match &logfmt.fields {
                    LogfmtFields::All(wanted, _) => {
                        let names = Names::of(&wanted.names)?;
                        let reads = Reads { is_strict, lone_names: lone, lone_numbers: lone };
                        of_logfmt(parts, reads, &|key| names.may_have(key))?
                    }
                    LogfmtFields::Keys(all) => {
                        let keys = || all.iter().flat_map(|asked| [&asked.key, &asked.name]);
                        let lone_numbers = keys().any(|key| key.contains(|c: char| c.is_ascii_digit()));
                        let reads = Reads { is_strict, lone_names: true, lone_numbers };
                        of_logfmt(parts, reads, &|key| keys().any(|own| own == key))?
                    }
                };
                Some(Looks { parts, ..Looks::default() })
            }
            _ => None,
        }
    }

    /// Makes `json` stop at a syntax error in any nested object, as it does when all labels are needed.
    pub fn enter_all_objects(&mut self) {
        for stage in &mut self.stages {
            if let Stage::Json(json) = stage {
                json.enters_all = true;
            }
        }
    }

    /// Removes and returns the leading line filters if all of them can be evaluated without reconstructing lines.
    /// Otherwise returns none.
    pub fn take_filters(&mut self) -> Vec<Arc<dyn LineFilter>> {
        /// Each automaton may cache several MiB.
        const AUTOMATA_MAX: usize = 8;
        if self.first.len() > AUTOMATA_MAX || self.first.iter().any(|filter| filter.automaton().is_none()) {
            return Vec::new();
        }
        self.first.drain(..).map(|filter| Arc::new(filter) as _).collect()
    }

    /// The label that is unwrapped as a plain number, if nothing else reads it.
    pub fn number(&self) -> Option<&str> {
        let unwrap = self.unwrap.as_ref().filter(|unwrap| unwrap.is_alone)?;
        let depends = |stage: &Stage| match stage {
            Stage::Labels(condition) => condition.depends_on(unwrap.label),
            Stage::Drop(all) | Stage::Keep(all) => {
                all.iter().any(|s| s.label == unwrap.label && s.matcher.is_some())
            }
            Stage::Json(_) | Stage::JsonPaths(_) => false,
            _ => true,
        };
        let name = self.names.get(unwrap.label as usize)?;
        (!self.stages.iter().any(depends)).then_some(name)
    }

    /// Whether a stream label or structured metadata with this name can affect the result.
    pub fn looks_at_metadata(&self, name: &str) -> bool {
        self.inputs.contains(name)
            || self.inputs.contains_extracted(name)
            || self.apart.iter().flatten().any(|label| label == name)
    }

    /// The names of the metadata that can affect the result, each with whether it does so even if the stream has such a
    /// label. Returns `None` if they cannot be listed.
    pub fn metadata_names(&self) -> Option<BTreeMap<&str, bool>> {
        let names = Names::of(&self.inputs)?.0;
        let mut out = BTreeMap::from_iter(
            names.iter().map(|name| (name.as_str(), self.needs_metadata_despite_label(name))),
        );
        out.extend(names.iter().filter_map(|name| Some((name.strip_suffix(EXTRACTED)?, true))));
        Some(out)
    }
}

/// The names of the needed labels.
struct Names<'a>(&'a BTreeSet<String>);

impl<'a> Names<'a> {
    /// Returns `None` if the needed labels cannot be listed.
    fn of(needs: &'a Needs) -> Option<Self> {
        match needs {
            Needs::Only(names) => Some(Self(names)),
            Needs::Except(_) => None,
        }
    }

    /// Whether a key may produce one of the labels. A label's name is its innermost key, or ends with `_` and that key.
    fn may_have(&self, key: &str) -> bool {
        let key = key.trim();
        let ends = |name: &str| {
            let mut own = key.chars().rev().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
            let mut name = name.chars().rev();
            own.all(|c| name.next() == Some(c)) && (key.is_empty() || name.next().is_none_or(|c| c == '_'))
        };
        key.contains('\\') || self.0.iter().any(|n| ends(n) || n.strip_suffix(EXTRACTED).is_some_and(ends))
    }
}

#[cfg(test)]
mod tests {
    use sextant_logql::parse_log_expr;
    use sextant_model::Holds;

    use super::*;
    use crate::{LabelUse, PipelineOptions};

    fn looks(query: &str, by: &str, parts: &[LinePart<'_>]) -> Option<String> {
        let log = parse_log_expr(&format!("{{a=\"b\"}} {query}")).unwrap();
        let labels = LabelUse::Only(vec![by.to_owned()]);
        let pipeline = Pipeline::without_text(&log.stages, PipelineOptions { unwrap: None, labels }).unwrap();
        let looks = pipeline.looks_at(parts)?;
        Some(looks.parts.iter().map(|l| if *l { 'x' } else { '.' }).collect())
    }

    #[test]
    fn a_pipeline_looks_at_the_values_of_its_labels() {
        use LinePart::{Text, Value};
        let [any, id, number, time, word] =
            [Holds::Any, Holds::Hex, Holds::Digits, Holds::Time, Holds::Word].map(Value);
        let json = [
            Text(r#"{"time":""#),
            time,
            Text(r#"","user":{"id":""#),
            id,
            Text(r#""},"list":[""#),
            word,
            Text(r#"",5],"status":"#),
            number,
            Text(r#","ok":"#),
            word,
            Text("}"),
        ];
        let table = [
            ("| json", "status", ".......x.x."),
            ("| json", "user_id", "...x.....x."),
            ("| json | time!=``", "", ".x.......x."),
            ("| json | list=``", "z", ".....x...x."),
            ("| json who=`user.id`", "who", "...x.....x."),
            ("| json | logfmt | label_format s=status", "s", ".......x.x."),
            ("", "status", "..........."),
        ];
        for (query, by, expected) in table {
            assert_eq!(looks(query, by, &json).as_deref(), Some(expected), "{query} by {by}");
        }
        assert_eq!(looks("| json", "a", &[Text("GET "), any]).as_deref(), Some(".."));
        assert_eq!(looks("| json", "a", &[Text("{\"a\":\""), any]), None);
        assert_eq!(looks("| json", "a", &[Text("{\"k"), number, Text("\":1}")]), None);
        assert_eq!(looks("|= `6`", "a", &json).as_deref(), Some(".x.x.x.x.x."));
        for query in ["| json | line_format `x` |= `y`", "| regexp `(?P<a>.)`"] {
            assert_eq!(looks(query, "a", &json), None, "{query}");
        }
        let logfmt = [Text("a="), number, Text(" b=\"x y "), word, Text("\" c="), word, Text(" d="), id];
        assert_eq!(looks("| logfmt", "b", &logfmt).as_deref(), Some("...x...."));
        assert_eq!(looks("| logfmt --strict", "b", &logfmt).as_deref(), Some("...x.x.."));
        assert_eq!(looks("| logfmt d", "d", &logfmt).as_deref(), Some(".......x"));
        let prose = [Text("ts="), time, Text("Z took "), number, Text(" ms b="), number];
        assert_eq!(looks("| logfmt", "b", &prose).as_deref(), Some(".....x"));
        assert_eq!(looks("| logfmt", "b", &[Text("took "), number, Text("b=1")]), None);
    }

    #[test]
    fn values_far_from_a_match_are_not_looked_at() {
        use LinePart::{Text, Value};
        let [name, number, time] = [Holds::Name, Holds::Digits, Holds::Time].map(Value);
        let parts =
            [time, Text(" user "), number, Text(" card ending "), number, Text(" declined by "), name];
        let table = [
            ("|~ `card ending [0-9]{4} declined`", Some("....x..")),
            ("|~ `card ending [0-9]{4} declined by .{3}`", Some("....x.x")),
            ("|= `card ending `", Some(".......")),
            ("|= `no such text`", Some(".......")),
            ("!= `card`", Some(".......")),
            ("|= `card ending 1`", Some("....x..")),
            ("|= `by x`", Some("......x")),
            ("|~ `card.*declined`", Some(".......")),
            ("|~ `(?i)CARD ending`", Some(".......")),
            ("|~ `refused|card|expired|gone`", Some(".......")),
            ("|~ `card end` or `user 1`", Some(".......")),
            ("|~ `\\bcard`", Some(".......")),
            ("|~ `\\bby x\\b`", Some("......x")),
            ("|> `<_>card<_>`", None),
            ("|~ `[0-9]{4} `", Some("x.x.x..")),
        ];
        for (query, expected) in table {
            let log = parse_log_expr(&format!("{{a=\"b\"}} {query}")).unwrap();
            let options = PipelineOptions { unwrap: None, labels: LabelUse::Only(Vec::new()) };
            let pipeline = Pipeline::without_text(&log.stages, options).unwrap();
            let looks = pipeline.looks_at(&parts);
            let shown: Option<String> =
                looks.map(|l| l.parts.iter().map(|l| if *l { 'x' } else { '.' }).collect());
            assert_eq!(shown.as_deref(), expected, "{query}");
        }
    }
}
