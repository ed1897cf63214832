//! The functions that return a row for each element of a JSON array or object. They become `unnest` of lists.

use datafusion::logical_expr::sqlparser::{
    ast::{DataType, Expr, Ident, TableAlias, TableAliasColumnDef, TableFactor},
    tokenizer::Span,
};

use super::{Meanings, using::tables::place_of};
use crate::{
    error::PgError,
    functions::json::{ELEMENT_TEXTS, ELEMENTS, KEYS, VALUE_TEXTS},
    syntax::{folded, positional, take, template, unqualified},
};

/// For each column of such a function, the function that returns it as a list.
pub(super) fn lists_of(function: &str) -> &'static [&'static str] {
    match function {
        "json_array_elements" | "jsonb_array_elements" => &[ELEMENTS],
        "json_array_elements_text" | "jsonb_array_elements_text" => &[ELEMENT_TEXTS],
        "jsonb_object_keys" => &[KEYS],
        "json_each_text" | "jsonb_each_text" => &[KEYS, VALUE_TEXTS],
        _ => &[],
    }
}

/// Only PostgreSQL's protocol casts a map to JSON text. The functions read it directly.
pub(super) fn remove_cast(document: &mut Expr) {
    if let Expr::Cast { expr, data_type: DataType::JSON | DataType::JSONB, .. } = document
        && matches!(**expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
    {
        *document = take(expr);
    }
}

pub(super) fn in_from(factor: &mut TableFactor, meanings: &mut Meanings) -> Result<bool, PgError> {
    let place = place_of(factor).unwrap_or_else(Span::empty);
    let (name, arguments, alias) = match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality: false, .. } => {
            (unqualified(name), &mut args.args, alias)
        }
        TableFactor::Function { name, args, alias, with_ordinality: false, .. } => {
            (unqualified(name), args, alias)
        }
        _ => return Ok(false),
    };
    let (lists @ [_, ..], [document]) = (lists_of(&name), &mut positional(arguments)[..]) else {
        return Ok(false);
    };
    // Each list gets a copy of the document, so nested calls would grow exponentially.
    if lists.len() > 1 && document.to_string().to_lowercase().contains("_each_text") {
        return Err(PgError::unsupported(format_args!("{name}() within the argument of another")));
    }
    let mut alias = alias.take().unwrap_or_else(|| TableAlias {
        explicit: true,
        name: Ident::with_span(place, name),
        columns: Vec::new(),
        at: None,
    });
    match lists {
        _ if !alias.columns.is_empty() => {}
        [KEYS] => alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None }),
        [KEYS, _] => alias.columns.extend(["key", "value"].map(TableAliasColumnDef::from_name)),
        _ => {
            meanings.insert(
                folded(&alias.name),
                Expr::CompoundIdentifier(vec![alias.name.clone(), "value".into()]),
            );
            alias.columns.push(TableAliasColumnDef::from_name("value"));
        }
    }
    remove_cast(document);
    let calls = lists.iter().map(|list| template(&format!("{list}($1)"), [document.clone()]));
    *factor = TableFactor::UNNEST {
        alias: Some(alias),
        array_exprs: calls.collect::<Result<_, _>>()?,
        with_offset: false,
        with_offset_alias: None,
        with_ordinality: false,
    };
    Ok(true)
}
