//! Regular expressions that stay small, as a tenant may keep thousands.
//!
//! A `regex::Regex` holds several automata and a cache that grows with use. Label values are short, so one automaton and a search
//! whose scratch space belongs to the thread are fast enough.

use std::cell::RefCell;

use regex_automata::{
    Input,
    nfa::thompson::{
        NFA, WhichCaptures,
        backtrack::{BoundedBacktracker, Cache},
        pikevm::PikeVM,
    },
};
use sextant_model::{MatchOp, Matcher, search_regex, with_regex_budget};

/// The maximum length of an expression.
const LENGTH_MAX: usize = 16 << 10;
/// The maximum size of an automaton is this, plus [`BYTES_PER_BYTE`] for each byte of the expression.
const BYTES_BASE: usize = 256 << 10;
const BYTES_PER_BYTE: usize = 128;
/// The maximum memory for checking the syntax.
const CHECK_BYTES_MAX: usize = 3 << 20;

thread_local! {
    /// Each search resets it, so all expressions can share it.
    static SCRATCH: RefCell<Option<Cache>> = const { RefCell::new(None) };
}

/// An RE2 expression that must match a whole value.
pub(super) enum Pattern {
    /// Alternative literals, or literals around one `.*` or `.+`.
    Simple(Matcher),
    Automaton(BoundedBacktracker),
}

impl Pattern {
    pub fn new(text: &str) -> Result<Self, String> {
        if text.len() > LENGTH_MAX {
            return Err(format!("it is longer than {} KiB", LENGTH_MAX >> 10));
        }
        // Without a budget, only the forms that need no automaton succeed.
        if !text.contains('\n')
            && let (Ok(simple), _) = with_regex_budget(0, || Matcher::new("", MatchOp::Regex, text))
        {
            return Ok(Self::Simple(simple));
        }
        let bytes_max = BYTES_BASE + BYTES_PER_BYTE * text.len();
        let too_large = || "it is too large once compiled; use smaller repetition counts".to_owned();
        let translated = match with_regex_budget(CHECK_BYTES_MAX, || search_regex(&format!("^(?:{text})$"))) {
            (Ok(translated), _) => translated,
            (Err(_), CHECK_BYTES_MAX) => return Err(too_large()),
            (Err(reason), _) => return Err(reason),
        };
        let config = NFA::config().which_captures(WhichCaptures::Implicit).nfa_size_limit(Some(bytes_max));
        let built = BoundedBacktracker::builder().thompson(config).build(translated.as_str());
        built.map(Self::Automaton).map_err(|_| too_large())
    }

    pub fn matches(&self, value: &str) -> bool {
        match self {
            Self::Simple(matcher) => matcher.matches(value) && !value.contains('\n'),
            Self::Automaton(search) => {
                let input = Input::new(value);
                let found = SCRATCH.with_borrow_mut(|scratch| {
                    let scratch = scratch.get_or_insert_with(|| search.create_cache());
                    search.try_is_match(scratch, input.clone())
                });
                // The value is too long to backtrack over.
                found.unwrap_or_else(|_| {
                    PikeVM::new_from_nfa(search.get_nfa().clone())
                        .is_ok_and(|search| search.is_match(&mut search.create_cache(), input))
                })
            }
        }
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Simple(matcher) => {
                    2 * matcher.value.len() + size_of::<String>() * matcher.value.matches('|').count()
                }
                Self::Automaton(search) => search.get_nfa().memory_usage(),
            }
    }
}
