//! The Prometheus template functions.

use std::{fmt::Write, rc::Rc};

use super::{Sample, address, humanize};
use crate::{
    Args, Full, Function, Kind, Map, MapKind, Sink, Text, Time, Value,
    functions::{escape::url_query, patterns::replace_all, texts},
    literal,
};

const ANY: Kind = Kind::Any;
const TEXT: Kind = Kind::Text;

/// The functions available to rule templates.
pub(super) static FUNCTIONS: &[Function] = &[
    Function::host("query", &[TEXT]),
    Function::host("externalURL", &[]),
    Function::host("pathPrefix", &[]),
    Function::host("now", &[]),
    Function::value("first", &[ANY], |args| match args.value(0) {
        Value::List(samples) if !samples.is_empty() => Ok(samples.first().cloned().unwrap_or_default()),
        _ => Err("first() called on vector with no elements".to_owned()),
    }),
    Function::value("label", &[TEXT, ANY], |args| Ok(label(args.value(1), args.text(0)))),
    Function::value("strvalue", &[ANY], |args| Ok(label(args.value(0), "__value__"))),
    Function::value("value", &[ANY], |args| Ok(field(args.value(0), "Value").cloned().unwrap_or_default())),
    Function::value("sortByLabel", &[TEXT, ANY], |args| Ok(sort_by_label(args))),
    Function::value("args", &[], |args| {
        let entries =
            args.0.iter().enumerate().map(|(i, arg)| (Text::Shared(format!("arg{i}").into()), arg.clone()));
        Ok(Value::Map(Rc::new(Map::new(MapKind::Any, entries.collect()))))
    })
    .and_any(ANY),
    Function::text("reReplaceAll", &[Kind::Pattern, TEXT, TEXT], |args, out| {
        replace_all(&*args.pattern(0)?, args.text(2), args.text(1), out)
    }),
    Function::value("match", &[Kind::Pattern, TEXT], |args| {
        Ok(args.pattern(0)?.is_match(args.text(1)).into())
    }),
    Function::text("title", &[TEXT], |args, out| Ok(texts::title(args.text(0), out)?)),
    Function::text("toUpper", &[TEXT], |args, out| Ok(texts::upper(args.text(0), out)?)),
    Function::text("toLower", &[TEXT], |args, out| Ok(texts::lower(args.text(0), out)?)),
    // The renderer records what this promises.
    Function::value("safeHtml", &[TEXT], |args| Ok(args.part(0, |text| text))),
    Function::text("urlQueryEscape", &[TEXT], |args, out| Ok(url_query(args.text(0), out)?)),
    Function::text("graphLink", &[TEXT], |args, out| link(args.text(0), 0, out)),
    Function::text("tableLink", &[TEXT], |args, out| link(args.text(0), 1, out)),
    Function::value("stripPort", &[TEXT], |args| Ok(args.part(0, address::without_port))),
    Function::value("stripDomain", &[TEXT], |args| Ok(address::without_domain(args.text(0)).into())),
    Function::value("humanize", &[ANY], |args| Ok(humanize::decimal(number(args)?).into())),
    Function::value("humanize1024", &[ANY], |args| Ok(humanize::binary(number(args)?).into())),
    Function::value("humanizeDuration", &[ANY], |args| Ok(humanize::duration(number(args)?).into())),
    Function::value("humanizePercentage", &[ANY], |args| Ok(humanize::percentage(number(args)?).into())),
    Function::value("humanizeTimestamp", &[ANY], |args| match number(args)? {
        seconds if seconds.is_finite() => Ok(time(seconds)?.to_string().into()),
        other => Ok(humanize::short(other).into()),
    }),
    Function::value("toTime", &[ANY], |args| time(number(args)?).map(Value::Time)),
    Function::value("toDuration", &[ANY], |args| Ok(Value::Duration((number(args)? * 1e9) as i64))),
    Function::value("parseDuration", &[TEXT], |args| {
        humanize::parse_duration(args.text(0)).map(Value::Float)
    }),
];

/// Converts a sample to a template value with `.Labels` and `.Value`.
pub(super) fn sample<'a>(sample: Sample) -> Value<'a> {
    let labels =
        sample.labels.into_iter().map(|(name, value)| (Text::Shared(name.into()), Value::from(value)));
    let labels = Value::Map(Rc::new(Map::new(MapKind::Texts, labels.collect())));
    let fields =
        vec![(Text::Borrowed("Labels"), labels), (Text::Borrowed("Value"), Value::Float(sample.value))];
    Value::Map(Rc::new(Map::new(MapKind::Struct("template.sample"), fields)))
}

fn field<'s, 'a>(of: &'s Value<'a>, name: &str) -> Option<&'s Value<'a>> {
    if let Value::Map(fields) = of { fields.get(name) } else { None }
}

/// Returns a sample's label, or an empty string if it is missing.
fn label<'a>(sample: &Value<'a>, name: &str) -> Value<'a> {
    field(sample, "Labels").and_then(|labels| field(labels, name)).cloned().unwrap_or(Value::from(""))
}

fn sort_by_label<'a>(args: Args<'_, 'a>) -> Value<'a> {
    let Value::List(samples) = args.value(1) else { return Value::Nil };
    let mut samples = samples.to_vec();
    samples.sort_by_cached_key(|sample| label(sample, args.text(0)).as_text().unwrap_or_default().to_owned());
    Value::List(samples.into())
}

/// Writes a link to the expression browser. Tab 0 is the graph and tab 1 is the table.
fn link(expression: &str, tab: u8, out: &mut Sink<'_>) -> Result<(), String> {
    out.push_str("/graph?g0.expr=")?;
    url_query(expression, out)?;
    Ok(write!(out, "&g0.tab={tab}").map_err(Full::from)?)
}

/// Converts the first argument to a number. Strings are parsed, and durations become seconds.
pub(crate) fn number(args: Args<'_, '_>) -> Result<f64, String> {
    match args.value(0) {
        Value::Float(x) => Ok(*x),
        Value::Int(n) => Ok(*n as f64),
        Value::Duration(ns) => Ok(*ns as f64 / 1e9),
        Value::Text(text) => literal::parse_float(text)
            .ok_or_else(|| format!("strconv.ParseFloat: parsing {:?}: invalid syntax", &**text)),
        other => Err(format!("can't convert {} to float", other.type_name())),
    }
}

/// Converts Unix seconds to a time with millisecond precision.
fn time(seconds: f64) -> Result<Time, String> {
    let ns = seconds * 1e9;
    if ns.is_nan() || ns.abs() >= i64::MAX as f64 {
        let seconds = humanize::shortest(seconds);
        return Err(format!(
            "{seconds} cannot be represented as a nanoseconds timestamp since it overflows int64"
        ));
    }
    Ok(Time::from_unix_nanos(ns as i64 / 1_000_000 * 1_000_000))
}
