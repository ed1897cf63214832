//! Walks syntax trees through trait objects.
//!
//! `sqlparser` compiles its walk over hundreds of node types again for each type of visitor. Here, all visitors with the same `Break`
//! share one copy.

use std::ops::ControlFlow;

use datafusion::logical_expr::sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut, Visitor,
    VisitorMut,
};

pub fn visit<B>(tree: &impl Visit, visitor: &mut dyn Visitor<Break = B>) -> ControlFlow<B> {
    tree.visit(&mut Forward(visitor))
}

pub fn visit_mut<B>(tree: &mut impl VisitMut, visitor: &mut dyn VisitorMut<Break = B>) -> ControlFlow<B> {
    tree.visit(&mut Forward(visitor))
}

/// Visits each expression before its parts.
pub fn visit_expressions<B>(tree: &impl Visit, each: impl FnMut(&Expr) -> ControlFlow<B>) -> ControlFlow<B> {
    visit(tree, &mut Expressions(each))
}

/// Visits each expression after its parts, so a replacement is not visited.
pub fn visit_expressions_mut<B>(
    tree: &mut impl VisitMut,
    each: impl FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit_mut(tree, &mut Expressions(each))
}

pub fn visit_relations<B>(
    tree: &impl Visit,
    each: impl FnMut(&ObjectName) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit(tree, &mut Relations(each))
}

struct Forward<'a, V: ?Sized>(&'a mut V);

/// The lint reports a hook that a later `sqlparser` adds.
macro_rules! forward {
    ($($node:ty: $($hook:ident),+;)+) => {
        #[deny(clippy::missing_trait_methods)]
        impl<V: Visitor + ?Sized> Visitor for Forward<'_, V> {
            type Break = V::Break;
            $($(fn $hook(&mut self, node: &$node) -> ControlFlow<V::Break> { self.0.$hook(node) })+)+
        }

        #[deny(clippy::missing_trait_methods)]
        impl<V: VisitorMut + ?Sized> VisitorMut for Forward<'_, V> {
            type Break = V::Break;
            $($(fn $hook(&mut self, node: &mut $node) -> ControlFlow<V::Break> { self.0.$hook(node) })+)+
        }
    };
}

forward! {
    Expr: pre_visit_expr, post_visit_expr;
    ObjectName: pre_visit_relation, post_visit_relation;
    Query: pre_visit_query, post_visit_query;
    Select: pre_visit_select, post_visit_select;
    Statement: pre_visit_statement, post_visit_statement;
    TableFactor: pre_visit_table_factor, post_visit_table_factor;
    ValueWithSpan: pre_visit_value, post_visit_value;
}

struct Expressions<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&mut Expr) -> ControlFlow<B>> VisitorMut for Expressions<F> {
    type Break = B;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

struct Relations<F>(F);

impl<B, F: FnMut(&ObjectName) -> ControlFlow<B>> Visitor for Relations<F> {
    type Break = B;

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<B> {
        self.0(name)
    }
}
