//! `ASOF JOIN`, which joins each row with the nearest one before or after it.
//!
//! DataFusion has none. So [`mark`] turns its tokens into a join with a marker in its condition, which the analyzer replaces by a
//! node of its own before an optimizer rule can take it for an ordinary join.

mod exec;
mod lateral;
mod node;

use std::sync::Arc;

use datafusion::{
    common::{
        JoinType, Result,
        config::ConfigOptions,
        plan_err,
        tree_node::{Transformed, TreeNode},
    },
    execution::SessionStateBuilder,
    logical_expr::{
        Expr, Join, LogicalPlan,
        sqlparser::{
            keywords::Keyword,
            parser::ParserError,
            tokenizer::{Token, TokenWithSpan},
        },
        utils::split_conjunction,
    },
    optimizer::AnalyzerRule,
};

pub(super) use self::exec::AsofJoinExec;
use self::node::{AsofJoin, FilterLeftInput, Planner};

const MARKER: &str = "$asof join";
const FORM: &str = "write ASOF [LEFT] JOIN b ON a.key = b.key AND a.time >= b.time, with exactly one inequality between the tables";

/// Rewrites `ASOF [LEFT] JOIN … ON`, which the parser does not know.
pub fn mark(tokens: &mut Vec<TokenWithSpan>) -> Result<(), ParserError> {
    use Keyword as K;
    let keyword = |token: &Token| if let Token::Word(word) = token { word.keyword } else { K::NoKeyword };
    let visible = tokens.iter().map(|token| &token.token).enumerate();
    let visible = Vec::from_iter(visible.filter(|(_, token)| !matches!(token, Token::Whitespace(_))));
    let mut places = Vec::new();
    for at in (1..visible.len()).filter(|&at| keyword(visible[at].1) == K::ASOF) {
        let is_name = matches!(keyword(visible[at - 1].1), K::AS | K::FROM | K::JOIN)
            || matches!(visible[at - 1].1, Token::Period | Token::Comma | Token::Eq);
        let is_type = |token| matches!(keyword(token), K::INNER | K::LEFT | K::RIGHT | K::FULL | K::OUTER);
        let mut rest = visible[at + 1..].iter().copied().skip_while(|&(_, token)| is_type(token));
        if is_name || rest.next().is_none_or(|(_, token)| keyword(token) != K::JOIN) {
            continue;
        }
        let mut depth = 0;
        let end = rest.find(|(_, token)| {
            depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
            depth < 0
                || depth == 0 && matches!(keyword(token), K::ON | K::JOIN | K::SELECT | K::MATCH_CONDITION)
        });
        match end {
            Some((on, token)) if keyword(token) == K::ON => places.extend([visible[at].0, on]),
            _ => return Err(ParserError::ParserError(FORM.to_owned())),
        }
    }
    places.sort_unstable();
    for at in places.into_iter().rev() {
        if keyword(&tokens[at].token) == K::ASOF {
            tokens.remove(at);
        } else {
            let (span, test) = (tokens[at].span, ["IS", "NOT", "NULL", "AND"].map(Token::make_keyword));
            let marker = [Token::SingleQuotedString(MARKER.to_owned())].into_iter().chain(test);
            tokens.splice(at + 1..at + 1, marker.map(|token| TokenWithSpan::new(token, span)));
        }
    }
    Ok(())
}

pub(super) fn set_up(builder: SessionStateBuilder) -> SessionStateBuilder {
    builder
        .with_analyzer_rule(Arc::new(ReplaceJoins))
        .with_optimizer_rule(Arc::new(FilterLeftInput))
        .with_query_planner(Arc::new(Planner))
}

/// Whether the analyzer may replace a node by an `ASOF JOIN`.
pub(super) fn may_become_one(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = plan else { return false };
    join.filter.as_ref().is_some_and(has_marker) || lateral::limited(join).is_some()
}

fn has_marker(expr: &Expr) -> bool {
    let is_marker = |expr: &Expr| Ok(expr.as_literal().and_then(|value| value.try_as_str()?) == Some(MARKER));
    expr.exists(is_marker).unwrap_or(false)
}

fn of_marked(join: &Join) -> Result<LogicalPlan> {
    let conditions = join.filter.iter().flat_map(split_conjunction).cloned();
    let (markers, conditions): (Vec<_>, Vec<_>) = conditions.partition(has_marker);
    if !matches!((&markers[..], join.join_type), ([Expr::IsNotNull(_)], JoinType::Inner | JoinType::Left)) {
        return plan_err!("{FORM}");
    }
    AsofJoin::plan(&join.left, &join.right, conditions, join.join_type)
}

#[derive(Debug)]
struct ReplaceJoins;

impl AnalyzerRule for ReplaceJoins {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let replace = |plan: LogicalPlan| {
            let replaced = match &plan {
                LogicalPlan::Join(join) if join.filter.as_ref().is_some_and(has_marker) => {
                    Some(of_marked(join)?)
                }
                LogicalPlan::Join(join) => lateral::decorrelated(join)?,
                // Later, `IN (SELECT …)` would be a join above this one.
                other => FilterLeftInput::apply(other)?,
            };
            Ok(replaced.map_or(Transformed::no(plan), Transformed::yes))
        };
        Ok(plan.transform_up_with_subqueries(replace)?.data)
    }

    fn name(&self) -> &str {
        "asof_joins"
    }
}
