//! Telegram's three parse modes. It rejects a message with a stray markup character, and finds `@names` in all of them.

use super::{At, BREAK, FALSE_BACKTICK, Markup, Target};

fn push_text(at: At<'_>, out: &mut String) {
    out.push(at.c);
    out.extend((at.c == '@' && at.is_mention()).then_some(BREAK));
}

/// The values are already escaped as HTML.
#[derive(Default)]
pub struct Html {
    in_tag: bool,
}

impl Markup for Html {
    fn author(&mut self, at: At<'_>, out: &mut String) {
        self.in_tag = at.c == '<' || (self.in_tag && at.c != '>');
        out.push(at.c);
    }

    fn data(&mut self, at: At<'_>, out: &mut String) {
        if self.in_tag { out.push(at.c) } else { push_text(at, out) }
    }
}

#[derive(Clone, Copy, Default)]
enum Place {
    #[default]
    Text,
    /// Up to this character.
    Entity(char),
    /// After this many backticks.
    Code(usize),
    Target(Target),
}

impl Place {
    /// The place after a backtick of the author.
    fn after_backtick(self, at: At<'_>, out: &str) -> Self {
        match (self, at.backticks(out)) {
            (Self::Text, run @ (1 | 3)) => Self::Code(run),
            (Self::Code(opened), run) if run >= opened => Self::Text,
            _ => self,
        }
    }
}

/// `Markdown`: entities do not nest, and a backslash works only outside them.
#[derive(Default)]
pub struct Legacy {
    place: Place,
    escaping: bool,
}

const LEGACY_MARKUP: [char; 4] = ['_', '*', '`', '['];

impl Markup for Legacy {
    fn author(&mut self, at: At<'_>, out: &mut String) {
        let is_escaped = std::mem::take(&mut self.escaping);
        self.escaping =
            at.c == '\\' && matches!(self.place, Place::Text) && at.after.starts_with(LEGACY_MARKUP);
        self.place = match (self.place, at.c) {
            _ if is_escaped => self.place,
            (_, '`') => self.place.after_backtick(at, out),
            (Place::Text, '_' | '*') => Place::Entity(at.c),
            (Place::Text, '[') => Place::Entity(']'),
            // The link's label ends at the bracket, and its target starts after the parenthesis.
            (Place::Entity(']'), ']') if at.next() == Some('(') && at.is_before_author() => {
                Place::Entity('(')
            }
            (Place::Entity('('), '(') => Place::Target(Target::after(at)),
            (Place::Entity(end), c) if c == end => Place::Text,
            (Place::Target(_), ')') => Place::Text,
            _ => self.place,
        };
        out.push(at.c);
    }

    fn data(&mut self, at: At<'_>, out: &mut String) {
        match (&mut self.place, at.c) {
            _ if std::mem::take(&mut self.escaping) => out.push(at.c),
            (Place::Text, c) if LEGACY_MARKUP.contains(&c) => out.extend(['\\', c]),
            (Place::Text, '\\') if at.after.starts_with(LEGACY_MARKUP) && at.is_before_author() => {
                out.extend(['\\', BREAK]);
            }
            (Place::Text, '(') if out.ends_with(']') => out.extend([BREAK, '(']),
            (Place::Entity(']'), ']') => out.push('\u{ff3d}'),
            // End the entity, write the character, and start it again.
            (Place::Entity(end), c) if c == *end => out.extend([c, '\\', c, c]),
            (Place::Code(_), '`') => out.push(FALSE_BACKTICK),
            (Place::Code(_), c) => out.push(c),
            (Place::Target(target), _) => target.data(at, out),
            (Place::Text | Place::Entity(_), _) => push_text(at, out),
        }
    }
}

/// `MarkdownV2`: a backslash works everywhere, and all reserved characters need one.
#[derive(Default)]
pub struct V2 {
    place: Place,
    escaping: bool,
    /// Whether the last character was the author's closing bracket.
    after_label: bool,
}

impl Markup for V2 {
    fn author(&mut self, at: At<'_>, out: &mut String) {
        let after_label = std::mem::take(&mut self.after_label);
        match (self.place, at.c) {
            _ if std::mem::take(&mut self.escaping) => {}
            (_, '\\') => self.escaping = true,
            (_, '`') => self.place = self.place.after_backtick(at, out),
            (Place::Text, ']') => self.after_label = true,
            (Place::Text, '(') if after_label => self.place = Place::Target(Target::after(at)),
            (Place::Target(_), ')') => self.place = Place::Text,
            (Place::Text, '!') if at.next() == Some('[') && at.is_before_author() => {}
            // These are never markup here, and would make Telegram reject the message.
            (Place::Text, '#' | '+' | '-' | '=' | '{' | '}' | '.' | '!' | '(' | ')') => out.push('\\'),
            _ => {}
        }
        out.push(at.c);
    }

    fn data(&mut self, at: At<'_>, out: &mut String) {
        self.after_label = false;
        let is_escaped = std::mem::take(&mut self.escaping);
        match (&mut self.place, at.c) {
            (Place::Target(target), _) if !is_escaped => target.data(at, out),
            (Place::Code(_), '`' | '\\') if !is_escaped => out.extend(['\\', at.c]),
            (Place::Code(_) | Place::Target(_), c) => out.push(c),
            (_, c) if !is_escaped && "_*[]()~`>#+-=|{}.!\\".contains(c) => out.extend(['\\', c]),
            _ => push_text(at, out),
        }
    }
}
