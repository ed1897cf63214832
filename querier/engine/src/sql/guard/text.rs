//! Limits on SQL text, which bound the size and the depth of any tree that the parser can build from it.

use datafusion::logical_expr::sqlparser::{
    dialect::Dialect,
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan, Tokenizer},
};

use crate::session::{TooComplex, at_most};

/// Bytes of text.
const BYTES_MAX: usize = 2 << 20;
/// Tokens; each space is one.
const TOKENS_MAX: usize = 100_000;
const OPERATORS_MAX: usize = 4000;
const NESTING_MAX: usize = 64;

pub fn check_length(bytes: usize) -> Result<(), TooComplex> {
    at_most(bytes, BYTES_MAX, "bytes")
}

/// Checks that tokenizing `sql` takes bounded memory: a token is about 90 bytes, and the tokenizer cannot be interrupted.
pub fn check_size(sql: &str, dialect: &dyn Dialect) -> Result<(), TooComplex> {
    check_length(sql.len())?;
    if sql.len() <= TOKENS_MAX {
        return Ok(());
    }
    // Such a comment yields all its tokens at its end, where prefixes do not see them coming.
    if sql.contains("/*!") {
        at_most(sql.len(), TOKENS_MAX, "bytes for statements with /*! comments")?;
    }
    let mut tokens = Vec::new();
    for step in 1..=sql.len().div_ceil(TOKENS_MAX) {
        let end = (step * TOKENS_MAX).min(sql.len());
        let prefix = (0..=end).rev().find_map(|end| sql.get(..end)).unwrap_or("");
        tokens.clear();
        // A prefix may end within a string. Real errors are reported when the whole text is tokenized.
        let _ = Tokenizer::new(dialect, prefix).tokenize_with_location_into_buf(&mut tokens);
        at_most(tokens.len(), TOKENS_MAX, "tokens")?;
    }
    Ok(())
}

/// Checks that the tree of `tokens` is shallow enough to be dropped. The parser builds chains of operators in a loop, outside its
/// recursion limit. Every link needs a token other than an operand, comma or parenthesis, so all those are counted.
pub fn check_tokens(tokens: &[TokenWithSpan]) -> Result<(), TooComplex> {
    use Keyword as K;
    let (mut operators, mut nesting, mut prefixes) = (0, 0usize, 0);
    let mut previous = &Token::EOF;
    let keyword = |token: &Token| if let Token::Word(word) = token { Some(word.keyword) } else { None };
    for TokenWithSpan { token, .. } in tokens {
        match (token, keyword(token)) {
            (Token::Whitespace(_), _) => continue,
            (Token::LParen, _) => {
                nesting += 1;
                // Each pair around a subquery is a node of several kilobytes.
                operators += usize::from(*previous == Token::LParen);
            }
            (Token::RParen, _) => nesting = nesting.saturating_sub(1),
            (Token::Comma | Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_), _)
            | (_, Some(K::NoKeyword | K::NULL | K::TRUE | K::FALSE)) => {}
            _ => operators += 1,
        }
        // These recurse without a parenthesis, also outside the parser's limit.
        prefixes += usize::from(matches!(
            (keyword(previous), token),
            (Some(K::ARRAY | K::STRUCT | K::MAP), Token::Lt)
                | (Some(K::INTERVAL | K::EXPLAIN), Token::Word(_))
        ));
        at_most(nesting + prefixes, NESTING_MAX, "levels of nesting")?;
        previous = token;
    }
    at_most(operators, OPERATORS_MAX, "operators and keywords")
}
