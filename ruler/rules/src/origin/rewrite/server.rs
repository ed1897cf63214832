//! Rewrites an expression of a `prometheus.yml`, so that it does not see the external labels.

use sextant_model::Labels;
use sextant_promql::selectors;

use super::{
    Added, Expr, Facts, Leaf, Rewriter, Topic, any_of, facts_of, label_arguments, label_replace, parse,
    selector,
};

pub(in crate::origin) fn for_server(text: &str, added: &Labels, facts: &Facts) -> Result<String, String> {
    let mut expr = parse(text)?;
    let (mut hidden, mut removed) = (Vec::new(), Vec::new());
    for (name, value) in added {
        Added { label: name, value, facts }.reveal(&mut expr)?;
        let is_foreign =
            |selector| facts_of(selector, facts, Topic::Foreign(name.to_owned())).next().is_some();
        let has_other_values = selectors(&expr).into_iter().any(is_foreign);
        match usage(&mut expr, name) {
            Usage::Read => removed.push((name, value)),
            Usage::Compared if has_other_values => removed.push((name, value)),
            Usage::Compared => hidden.push(name),
            Usage::Passed => {}
        }
    }
    let leaf = |leaf: &Leaf| {
        let mut matchers = Vec::new();
        for matcher in leaf.selector.matchers.iter().cloned() {
            match added.iter().find(|(name, _)| *name == matcher.name) {
                Some((label, value)) => {
                    matchers.extend(Added { label, value, facts }.adapt(matcher, &leaf.selector, value)?)
                }
                None => matchers.push(matcher),
            }
        }
        let remove = |text: String, (name, value): &(&str, &str)| {
            label_replace(&text, [name, "", name, &any_of([*value])])
        };
        Ok(removed.iter().fold(leaf.with(matchers).to_string(), remove))
    };
    Rewriter { hidden, renamed: None, leaf: &leaf }.rewrite(&mut expr, false)?;
    Ok(expr.to_string())
}

/// The most that an expression does with a label.
enum Usage {
    Passed,
    /// Series are matched or grouped by it.
    Compared,
    /// A function or a selector names it.
    Read,
}

fn usage(root: &mut Expr, name: &str) -> Usage {
    let (mut open, mut usage) = (vec![root], Usage::Passed);
    let lists = |names: &[String]| names.iter().any(|listed| listed == name);
    while let Some(expr) = open.pop() {
        let is_selected = selector(expr)
            .is_some_and(|selector| selector.matchers.iter().any(|matcher| matcher.name == name));
        if is_selected || label_arguments(expr).any(|argument| argument == name) {
            return Usage::Read;
        }
        match &*expr {
            Expr::Aggregate(aggregate) if lists(&aggregate.grouping) != aggregate.without => {
                usage = Usage::Compared
            }
            Expr::Binary(binary) if binary.matching.is_some() => usage = Usage::Compared,
            _ => {}
        }
        open.extend(expr.children_mut());
    }
    usage
}
