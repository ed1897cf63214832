//! Tells random letters from English words and their compounds, by counting what words rarely have.

/// For each letter, those that commonly follow it. They are 43% of all pairs.
#[rustfmt::skip]
const FOLLOWERS: [&str; 26] = [
    "bcdfgiklmnprstuvy", "aeilorsuy", "acehiklorstuy", "adegilmorsuy", "abcdefgilmnopqrstuvwxy", "aefilorstu", "aeghilnorsu",
    "aeiortu", "abcdefgklmnoprstvxz", "eo", "einpsu", "adeilostuvy", "abeimopsu", "abcdefgiklnorstuvy", "abcdfgiklmnoprstuvw",
    "aegiloprstuy", "lu", "acdegiklmnoprstuvwy", "acehiklmopstuwy", "acehilmoprstuwy", "abcdefgilmnoprst", "aeio", "aehilnors",
    "aceipt", "imnpst", "ae",
];
const SHORT_WORDS: [&str; 19] = [
    "as", "at", "by", "db", "do", "id", "if", "in", "io", "ip", "is", "me", "my", "no", "of", "on", "or",
    "to", "ui",
];
const ABBREVIATIONS: [&str; 12] =
    ["html", "http", "json", "jwks", "mqtt", "pdf", "php", "rpc", "smtp", "sql", "www", "xml"];

pub(super) fn looks_random(segment: &[u8]) -> bool {
    let letters = segment.iter().filter(|byte| byte.is_ascii_alphabetic()).count();
    if letters < 7 {
        return false;
    }
    let is_mixed = segment.iter().any(u8::is_ascii_lowercase) && segment.iter().any(u8::is_ascii_uppercase);
    let points: usize = words(segment).map(|word| oddities(word, is_mixed)).sum();
    let has =
        |part: &&&str| segment.windows(part.len()).any(|bytes| bytes.eq_ignore_ascii_case(part.as_bytes()));
    let limit = (letters / 4).max(3);
    points > limit && points > limit + 3 * ABBREVIATIONS.iter().filter(has).count()
}

/// Splits `getHTTPProxy_id` into `get`, `HTTP`, `Proxy` and `id`.
fn words(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        rest = &rest[rest.iter().position(u8::is_ascii_alphabetic)?..];
        let upper = rest.iter().take_while(|byte| byte.is_ascii_uppercase()).count();
        let lower = rest[upper..].iter().take_while(|byte| byte.is_ascii_lowercase()).count();
        rest.split_off(..if upper > 1 && lower > 0 { upper - 1 } else { upper + lower })
    })
}

fn oddities(word: &[u8], is_mixed: bool) -> usize {
    // Frequent changes of case leave short words.
    if word.len() <= 2 {
        let is_known = || SHORT_WORDS.iter().any(|known| word.eq_ignore_ascii_case(known.as_bytes()));
        return if is_mixed && !is_known() { 2 } else { 0 };
    }
    let is_rare = |pair: &&[u8]| {
        let followers = FOLLOWERS[usize::from(pair[0].to_ascii_lowercase() - b'a')];
        !followers.as_bytes().contains(&pair[1].to_ascii_lowercase())
    };
    let rare_pairs = word.windows(2).filter(is_rare).count();
    let is_acronym = if is_mixed { word.len() <= 5 && word[1].is_ascii_uppercase() } else { word.len() <= 4 };
    if is_acronym {
        return rare_pairs.min(1);
    }
    let is_vowel = |byte: &u8| b"aeiouy".contains(&byte.to_ascii_lowercase());
    let vowels = word.iter().filter(|byte| is_vowel(byte)).count();
    let has_few_vowels = word.len() >= 12 && vowels * 4 < word.len();
    let has_long_run = word.split(is_vowel).any(|consonants| consonants.len() >= 7);
    rare_pairs
        + usize::from(is_mixed && vowels == 0)
        + 2 * usize::from(has_few_vowels)
        + 2 * usize::from(has_long_run)
}
