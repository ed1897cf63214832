//! Turns a selector of the place into selectors of stored labels.

use super::Part;
use crate::{MatchOp, Matcher};

/// Disjoint selectors that together accept the rows whose [own](Part::own) place the selector accepts.
fn expand(selector: &[Matcher]) -> Vec<Vec<Matcher>> {
    let others = selector.iter().filter(|matcher| Part::named(&matcher.name).is_none());
    let mut all = vec![Vec::from_iter(others.cloned())];
    for part in Part::ALL {
        let matchers = Vec::from_iter(selector.iter().filter(|matcher| matcher.name == part.label()));
        if matchers.is_empty() {
            continue;
        }
        let cases = cases(&matchers, &part.labels());
        all = all.iter().flat_map(|known| cases.iter().map(|case| [&known[..], case].concat())).collect();
    }
    all
}

/// Selectors for the series that a selector may mean although they lack its labels. Older blocks have the place of a container's
/// OTLP metrics only in `instance`, as `NAMESPACE.POD.CONTAINER`. That is a guess, so it may keep series, but never show or delete any.
pub fn by_instance(selector: &[Matcher]) -> Vec<Vec<Matcher>> {
    let required = |part: Part| selector.iter().find(|m| m.name == part.label() && !m.matches_empty());
    let parts = [Part::Namespace, Part::Pod, Part::Container].map(required);
    if parts.iter().all(Option::is_none) {
        return Vec::new();
    }
    let patterns = parts.map(|matcher| match matcher {
        Some(m) if m.op == MatchOp::Equal => regex::escape(&m.value),
        // An anchor would not match inside the longer pattern.
        Some(m) if m.op == MatchOp::Regex && !m.value.contains(['^', '$']) => format!("(?:{})", m.value),
        _ => "[a-z0-9.-]+".to_owned(),
    });
    let Ok(instance) = Matcher::new("instance", MatchOp::Regex, patterns.join(r"\.")) else {
        return Vec::new();
    };
    let mut guess = Vec::from(Part::Pod.labels().map(|label| Matcher::equal(label, "")));
    guess.push(instance);
    let is_stored = |m: &&Matcher| Part::named(&m.name).is_none_or(|part| part == Part::Cluster);
    let stored = expand(&Vec::from_iter(selector.iter().filter(is_stored).cloned()));
    stored.into_iter().map(|more| [guess.clone(), more].concat()).collect()
}

/// For each label, the matchers for the rows in which it is the first present one. Rows with none belong to the last.
fn cases(matchers: &[&Matcher], labels: &[&str]) -> Vec<Vec<Matcher>> {
    let accepts_missing = matchers.iter().all(|matcher| matcher.matches_empty());
    let mut cases = Vec::new();
    for (at, label) in labels.iter().enumerate() {
        let mut case = Vec::from_iter(labels[..at].iter().map(|earlier| Matcher::equal(*earlier, "")));
        for matcher in matchers {
            let mut renamed = Matcher::clone(matcher);
            (*label).clone_into(&mut renamed.name);
            case.push(renamed);
        }
        if accepts_missing && at + 1 < labels.len() {
            case.push(Matcher::new(*label, MatchOp::NotEqual, "").expect("it has no pattern"));
        }
        cases.push(case);
    }
    cases
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Labels,
        place::{End, ORIGIN_LABEL, counted},
    };

    #[test]
    fn an_instance_may_name_the_place() {
        let guesses = by_instance(&[Matcher::equal("cluster", "eu"), Matcher::equal("namespace", "prod")]);
        for (instance, is_meant) in
            [("prod.cart-0.app", true), ("dev.prod.app", false), ("prod.example.com:80", false)]
        {
            let labels = Labels::from_pairs([("instance", instance), ("k8s_cluster_name", "eu")]).unwrap();
            let accepts =
                |one: &Vec<Matcher>| one.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or("")));
            assert_eq!(guesses.iter().any(accepts), is_meant, "{instance}");
        }
        assert!(by_instance(&[Matcher::equal("job", "a")]).is_empty());
    }

    #[test]
    fn exactly_one_selector_accepts_a_selected_row() {
        let parts = [Part::Cluster, Part::Namespace];
        let mut names = Vec::from_iter(parts.iter().flat_map(|part| part.labels_at(End::Server)));
        names.push(ORIGIN_LABEL);
        let tests =
            [(MatchOp::Equal, "a"), (MatchOp::NotEqual, "a"), (MatchOp::Equal, ""), (MatchOp::Regex, ".+")];
        for n in (0..3_usize.pow(9)).step_by(5) {
            let values = (0..).map(|at| ["", "a", "b"][n / 3_usize.pow(at) % 3]);
            let labels = Labels::from_pairs(names.iter().zip(values)).unwrap();
            let label = |name: &str| labels.get(name);
            let selector = [("cluster", n), ("namespace", n / 4), ("namespace", n / 16)]
                .map(|(name, n)| Matcher::new(name, tests[n % 4].0, tests[n % 4].1).unwrap());
            let own = |name: &str| Part::named(name).unwrap().own(label).unwrap_or("");
            let is_selected = selector.iter().all(|m| m.matches(own(&m.name)));
            let mut accepting = expand(&selector);
            accepting.retain(|one| one.iter().all(|m| m.matches(label(&m.name).unwrap_or(""))));
            assert_eq!(accepting.len(), usize::from(is_selected), "{labels} {selector:?}");
            let [cluster, namespace] = parts.map(|p| p.labels_at(End::Server).find_map(label).unwrap_or(""));
            assert_eq!(counted(labels.as_bytes()), [label(ORIGIN_LABEL).unwrap_or(cluster), namespace]);
        }
    }
}
