//! Rule files, and the evaluation of rules.

#![forbid(unsafe_code)]
