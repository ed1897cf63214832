//! Slack's `mrkdwn`. Links and mentions are in angle brackets; emphasis has no escape.

use super::{At, BREAK, FALSE_BACKTICK, Markup, percent_encode};

#[derive(Default)]
pub struct Slack {
    link: Link,
    /// The number of backticks that opened the code, or 0.
    code: usize,
    /// Whether the data has an escaped `<` without a `>`.
    in_angle: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Link {
    #[default]
    Outside,
    Target,
    Label,
}

impl Markup for Slack {
    fn author(&mut self, at: At<'_>, out: &mut String) {
        match at.c {
            '<' if at.opens_angle() => self.link = Link::Target,
            '|' if self.link == Link::Target => self.link = Link::Label,
            '>' => self.link = Link::Outside,
            '\n' if self.code < 3 => self.code = 0,
            '`' => match at.backticks(out) {
                run @ (1 | 3..6) if self.code == 0 => self.code = run,
                run if run >= self.code => self.code = 0,
                _ => {}
            },
            _ => {}
        }
        out.push(at.c);
    }

    fn data(&mut self, at: At<'_>, out: &mut String) {
        let (in_link, in_target) = (self.link != Link::Outside, self.link == Link::Target);
        let starts = |words: [&str; 3]| words.iter().any(|word| at.after.starts_with(word));
        match at.c {
            '<' if in_link || !at.is_comparison() => {
                self.in_angle = true;
                out.push_str("&lt;");
            }
            '>' if std::mem::take(&mut self.in_angle) || in_link => out.push_str("&gt;"),
            '&' if starts(["amp;", "lt;", "gt;"]) => out.push_str("&amp;"),
            '!' | '@' | '#' if out.ends_with('<') => percent_encode(at.c, out),
            '|' | '\n' | '\r' if in_target => percent_encode(at.c, out),
            '\n' | '\r' if in_link || self.code == 1 => out.push(' '),
            '@' if !in_target && at.is_mention() => out.extend(['@', BREAK]),
            '@' if !in_target && at.in_url && starts(["channel", "here", "everyone"]) => {
                percent_encode('@', out)
            }
            '`' if self.code == 1 || (self.code > 1 && at.next() == Some('`')) => out.push(FALSE_BACKTICK),
            c => out.push(c),
        }
    }
}
