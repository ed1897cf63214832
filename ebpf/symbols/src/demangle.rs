//! Readable names for Rust and C++ symbols, without hashes and parameter types.

use std::fmt::{self, Write};

use cpp_demangle::{BorrowedSymbol, DemangleOptions};

use crate::contents::NAME_LEN_MAX;

pub fn demangle(name: &str) -> String {
    // A symbol table may append the version, as in `memcpy@@GLIBC_2.14`.
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    let mut out = Bounded(String::new());
    if let Ok(symbol) = rustc_demangle::try_demangle(name) {
        let _ = write!(out, "{symbol:#}");
    } else if name.starts_with("_Z")
        && let Ok(symbol) = BorrowedSymbol::new(name.as_bytes())
    {
        let _ = symbol.structured_demangle(&mut out, &DemangleOptions::new().no_params().no_return_type());
    }
    if out.0.is_empty() { name.to_owned() } else { out.0 }
}

/// Back references let a short symbol expand exponentially.
struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.0.len() + text.len() > NAME_LEN_MAX {
            return Err(fmt::Error);
        }
        self.0.write_str(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_readable() {
        for (symbol, expected) in [
            ("_ZN4shop4Cart5totalEib", "shop::Cart::total"),
            ("_ZN4core3fmt5write17h0123456789abcdefE", "core::fmt::write"),
            ("_RNvCs15kBYyAo9fc_4shop5total", "shop::total"),
            ("memcpy@@GLIBC_2.14", "memcpy"),
            // Also the mangled form of the type `float`.
            ("f", "f"),
            ("_Z", "_Z"),
        ] {
            assert_eq!(demangle(symbol), expected);
        }
    }
}
