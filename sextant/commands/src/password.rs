//! `sextant hash-password`.

use std::io::BufRead;

use anyhow::{Context, Result, bail};
use sextant_security::hash_password;

/// Longer passwords are rejected when a client sends them.
const PASSWORD_BYTES_MAX: usize = 1024;

/// Reads a password from the first line of `input` and returns its line for the credentials file.
pub fn password_hash_line(mut input: impl BufRead) -> Result<String> {
    let mut password = String::new();
    input.read_line(&mut password).context("read a password from standard input")?;
    let password = password.strip_suffix('\n').unwrap_or(&password);
    let password = password.strip_suffix('\r').unwrap_or(password);
    if password.is_empty() {
        bail!("the password (the first line of standard input) is empty");
    }
    if password.len() > PASSWORD_BYTES_MAX {
        bail!("the password is longer than {PASSWORD_BYTES_MAX} bytes");
    }
    let hash = hash_password(password).map_err(|_| anyhow::anyhow!("the password cannot be hashed"))?;
    // Quoted, because its commas would end the value in a YAML flow mapping.
    Ok(format!("password_hash: '{hash}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hashed() {
        let line = password_hash_line(&b"pass word\r\nmore"[..]).unwrap();
        assert!(line.starts_with("password_hash: '$argon2id$v=19$m=") && line.ends_with('\''), "{line}");
        assert_ne!(line, password_hash_line(&b"pass word"[..]).unwrap(), "each has its own salt");
        assert!(password_hash_line(&b"\n"[..]).is_err());
        assert!(password_hash_line(&[b'a'; 1025][..]).is_err());
    }
}
