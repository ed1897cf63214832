//! Function calls: evaluates arguments against the parameter types and charges the step budget.

use super::{At, Done, Renderer, Scope};
use crate::{
    Args, Function, Kind, Run, Sink, TemplateError, Text, TextFn, Value,
    ast::{Command, Operand, Term},
    functions::data::{FROM_JSON, json_memory},
};

/// A function costs one step for this many bytes read or written.
pub(super) const BYTES_PER_STEP: usize = 64;
/// The cost in steps of compiling a regular expression at render time.
const PATTERN_STEPS: usize = 10_000;
/// Building or filtering a list costs one step for this many elements.
pub(super) const ELEMENTS_PER_STEP: usize = 8;
/// Maximum nesting of lists and dictionaries. That of parsed JSON is lower.
const DEEPEST_VALUE: usize = 130;

/// Runs a function that needs neither the host nor the renderer.
fn run<'a>(function: &Function, args: Args<'_, 'a>, longest: usize) -> Result<Value<'a>, String> {
    match function.run {
        Run::Value(run) => run(args),
        Run::Text(run) => {
            let mut text = String::new();
            run(args, &mut Sink::new(&mut text, longest)).map(|()| Value::from(text))
        }
        Run::Host | Run::And | Run::Or => Ok(Value::Nil),
    }
}

impl<'a> Renderer<'a, '_> {
    pub(super) fn call(
        &mut self,
        scope: &mut Scope<'a>,
        dot: &Value<'a>,
        function: &'static Function,
        whole: At<'a>,
        args: &'a [Operand],
        last: Option<Value<'a>>,
    ) -> Done<Value<'a>> {
        if let Run::And | Run::Or = function.run {
            return self.decide(scope, dot, function, args, last);
        }
        let result = self.with_arguments(scope, dot, function, args, last, |renderer, args| {
            let longest = renderer.options.limits.output;
            let result = match function.run {
                Run::Host => return Ok(renderer.host.call(function.name, args)),
                _ => run(function, args, longest),
            };
            let Ok(value) = result else { return Ok(result) };
            match (&value, function.run) {
                (Value::Text(text), Run::Text(_)) => renderer.charge(text.len() / BYTES_PER_STEP)?,
                (Value::List(_) | Value::Map(_), _) if function.rest.is_some() => renderer.weigh(&value)?,
                _ => {}
            }
            Ok(Ok(renderer.trace(function.name, args, value, |args| run(function, args, longest).ok())))
        })?;
        result.map_err(|message| self.call_failed(function, whole, &message))
    }

    /// Charges for a list or dictionary that a template built, and bounds its nesting: printing and dropping it recurse.
    fn weigh(&mut self, value: &Value<'a>) -> Done<()> {
        let budget = self.steps.saturating_add(1).saturating_mul(ELEMENTS_PER_STEP);
        let mut left = budget;
        if !value.is_shallow(DEEPEST_VALUE, &mut left) {
            return Err(self.fail(format!("a value is nested deeper than {DEEPEST_VALUE}")));
        }
        self.charge((budget - left) / ELEMENTS_PER_STEP)
    }

    /// Calls a string-writing function whose result goes directly to the output.
    pub(super) fn call_into_output(
        &mut self,
        scope: &mut Scope<'a>,
        dot: &Value<'a>,
        (function, run): (&'static Function, TextFn),
        command: &'a Command,
        args: &'a [Operand],
        last: Option<Value<'a>>,
    ) -> Done<()> {
        if let Some(first) = command.operands.first() {
            self.at = At::Operand(first);
        }
        let written = self.with_arguments(scope, dot, function, args, last, |renderer, args| {
            Ok(run(args, &mut renderer.out))
        })?;
        written.map_err(|message| self.call_failed(function, At::Command(command), &message))
    }

    #[cold]
    fn call_failed(&mut self, function: &Function, whole: At<'a>, message: &str) -> TemplateError {
        self.at = whole;
        self.fail(format!("error calling {}: {message}", function.name))
    }

    /// Evaluates `and` or `or`. Returns the first argument that determines the result, or else the last.
    fn decide(
        &mut self,
        scope: &mut Scope<'a>,
        dot: &Value<'a>,
        function: &'static Function,
        args: &'a [Operand],
        last: Option<Value<'a>>,
    ) -> Done<Value<'a>> {
        self.check_count(function, args.len(), last.is_some())?;
        let mut value = Value::Nil;
        for arg in args {
            value = self.argument(scope, dot, arg, Kind::Any)?;
            if value.truth() == matches!(function.run, Run::Or) {
                return Ok(value);
            }
        }
        Ok(last.unwrap_or(value))
    }

    /// Evaluates the arguments, charges for their size, and passes them to `run`. The common case of a single argument
    /// avoids building a list.
    fn with_arguments<R>(
        &mut self,
        scope: &mut Scope<'a>,
        dot: &Value<'a>,
        function: &'static Function,
        args: &'a [Operand],
        last: Option<Value<'a>>,
        run: impl FnOnce(&mut Self, Args<'_, 'a>) -> Done<R>,
    ) -> Done<R> {
        self.check_count(function, args.len(), last.is_some())?;
        if let Some(last) = &last {
            self.check(last, function.kind(args.len()))?;
        }
        let (single, list);
        let values = match (args, last) {
            ([], None) => &[],
            ([], Some(last)) => {
                single = last;
                std::slice::from_ref(&single)
            }
            ([arg], None) => {
                single = self.argument(scope, dot, arg, function.kind(0))?;
                std::slice::from_ref(&single)
            }
            (_, last) => {
                let mut values = ArgumentList::default();
                for (i, arg) in args.iter().enumerate() {
                    values.push(self.argument(scope, dot, arg, function.kind(i))?);
                }
                last.into_iter().for_each(|last| values.push(last));
                list = values;
                list.as_slice()
            }
        };
        let mut steps = 1 + values.len();
        for (i, value) in values.iter().enumerate() {
            steps += match value {
                Value::Text(_) if function.kind(i) == Kind::Pattern => PATTERN_STEPS,
                Value::Text(text) if function.name == FROM_JSON => json_memory(text) / BYTES_PER_STEP,
                Value::Text(text) => text.len() / BYTES_PER_STEP,
                Value::List(items) if function.name == "join" => items.len() / ELEMENTS_PER_STEP,
                _ => 0,
            };
        }
        self.charge(steps)?;
        run(self, Args(values))
    }

    fn check_count(&self, function: &Function, args: usize, piped: bool) -> Done<()> {
        let (wanted, given) = (function.takes.len(), args + usize::from(piped));
        let name = function.name;
        match function.rest {
            Some(_) if given >= wanted => Ok(()),
            None if given == wanted => Ok(()),
            Some(_) => {
                Err(self.fail(format!("wrong number of args for {name}: want at least {wanted} got {args}")))
            }
            None => Err(self.fail(format!("wrong number of args for {name}: want {wanted} got {given}"))),
        }
    }

    /// Evaluates an argument. A number literal takes the type of the parameter.
    pub(super) fn argument(
        &mut self,
        scope: &mut Scope<'a>,
        dot: &Value<'a>,
        arg: &'a Operand,
        kind: Kind,
    ) -> Done<Value<'a>> {
        self.at = At::Operand(arg);
        let expected = match (&arg.term, kind) {
            (Term::Bool(_) | Term::Number(..) | Term::Text(_) | Term::Nil, Kind::Any) => {
                return self.operand(scope, dot, arg);
            }
            (Term::Nil, _) => return Err(self.fail(format!("cannot assign nil to {}", kind.name()))),
            (Term::Text(literal), Kind::Pattern) => {
                let text = Value::Text(Text::Borrowed(&literal.value));
                return Ok(literal.pattern.as_ref().map_or(text, Value::Pattern));
            }
            (Term::Text(literal), Kind::Text) => return Ok(self.literal(literal)),
            (Term::Number(_, number), Kind::Float) => return Ok(Value::Float(number.float)),
            (Term::Number(_, number), Kind::Int) if number.int.is_some() => {
                return Ok(Value::Int(number.int.unwrap_or_default()));
            }
            (Term::Bool(_) | Term::Number(..) | Term::Text(_), _) => match kind {
                Kind::Text | Kind::Pattern => "string",
                Kind::Int | Kind::Duration => "integer",
                Kind::Float => "float",
                Kind::Time | Kind::Any => {
                    return Err(self.fail(format!("can't handle {arg} for arg of type {}", kind.name())));
                }
            },
            _ => {
                let value = self.operand(scope, dot, arg)?;
                self.check(&value, kind)?;
                return Ok(value);
            }
        };
        Err(self.fail(format!("expected {expected}; found {arg}")))
    }

    #[inline]
    fn check(&self, value: &Value<'a>, kind: Kind) -> Done<()> {
        if kind.accepts(value) {
            return Ok(());
        }
        let wanted = kind.name();
        Err(self.fail(match value {
            Value::Nil => format!("invalid value; expected {wanted}"),
            _ => format!("wrong type for value; expected {wanted}; got {}", value.type_name()),
        }))
    }
}

/// The arguments of a call. Up to four are stored inline, which is enough for most functions.
#[derive(Default)]
pub(super) struct ArgumentList<'a> {
    few: [Value<'a>; 4],
    length: usize,
    /// All arguments, if they do not fit in `few`.
    many: Vec<Value<'a>>,
}

impl<'a> ArgumentList<'a> {
    pub(super) fn push(&mut self, value: Value<'a>) {
        if let Some(place) = self.few.get_mut(self.length) {
            *place = value;
        } else {
            if self.many.is_empty() {
                self.many.extend(self.few.iter_mut().map(std::mem::take));
            }
            self.many.push(value);
        }
        self.length += 1;
    }

    pub(super) fn as_slice(&self) -> &[Value<'a>] {
        self.few.get(..self.length).unwrap_or(&self.many)
    }
}
