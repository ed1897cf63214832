//! `COPY … TO STDOUT` in PostgreSQL's text, CSV and binary formats.

use bytes::{Buf, BufMut};
use datafusion::logical_expr::sqlparser::ast::{
    CopyLegacyCsvOption, CopyLegacyOption, CopyOption, CopySource, Ident, Statement,
};
use pgwire::messages::{
    copy::{CopyData, CopyDone, CopyOutResponse},
    data::DataRow,
};

use crate::{
    error::PgError,
    run::Columns,
    syntax::{self, folded},
    wire::Responses,
};

/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// It is written for each NULL, for which no memory is reserved.
const NULL_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Text,
    Csv,
    Binary,
}

/// The options of a `COPY`.
#[derive(Clone, Debug)]
pub struct Options {
    kind: Kind,
    delimiter: u8,
    null: String,
    has_header: bool,
    quote: u8,
    escape: Option<u8>,
}

/// The query whose rows are copied.
pub fn query(source: CopySource) -> Result<Statement, PgError> {
    Ok(Statement::Query(match source {
        CopySource::Query(query) => query,
        CopySource::Table { table_name, columns } => {
            let columns = columns.iter().map(Ident::to_string).collect::<Vec<_>>().join(", ");
            syntax::query(
                &format!("SELECT {} FROM {table_name}", if columns.is_empty() { "*" } else { &columns }),
                [],
            )?
        }
    }))
}

/// Translates an option that is written without parentheses.
fn modern(option: CopyLegacyOption) -> Result<Vec<CopyOption>, PgError> {
    let of_csv = |option| match option {
        CopyLegacyCsvOption::Header => CopyOption::Header(true),
        CopyLegacyCsvOption::Quote(c) => CopyOption::Quote(c),
        CopyLegacyCsvOption::Escape(c) => CopyOption::Escape(c),
        CopyLegacyCsvOption::ForceQuote(columns) => CopyOption::ForceQuote(columns),
        CopyLegacyCsvOption::ForceNotNull(columns) => CopyOption::ForceNotNull(columns),
    };
    Ok(match option {
        CopyLegacyOption::Binary => vec![CopyOption::Format("binary".into())],
        CopyLegacyOption::Csv(more) => {
            more.into_iter().map(of_csv).chain([CopyOption::Format("csv".into())]).collect()
        }
        CopyLegacyOption::Delimiter(c) => vec![CopyOption::Delimiter(c)],
        CopyLegacyOption::Header => vec![CopyOption::Header(true)],
        CopyLegacyOption::Null(text) => vec![CopyOption::Null(text)],
        other => return Err(PgError::unsupported(format_args!("the COPY option {other}"))),
    })
}

impl Options {
    pub fn new(mut options: Vec<CopyOption>, legacy: Vec<CopyLegacyOption>) -> Result<Self, PgError> {
        for option in legacy {
            options.extend(modern(option)?);
        }
        let invalid = |text: &str| PgError::new("22023", format!("COPY {text}"));
        let name = options
            .iter()
            .find_map(|option| if let CopyOption::Format(name) = option { Some(folded(name)) } else { None });
        let name = name.as_deref().unwrap_or("text");
        let (kind, delimiter, null) = match name {
            "text" => (Kind::Text, b'\t', "\\N"),
            "csv" => (Kind::Csv, b',', ""),
            "binary" => (Kind::Binary, 0, ""),
            _ => return Err(invalid(&format!("format \"{name}\" not recognized"))),
        };
        let byte = |c: char| match c.is_ascii() && !c.is_ascii_alphanumeric() && !matches!(c, '\r' | '\n') {
            true => Ok(c as u8),
            false => {
                Err(invalid("delimiter, quote and escape must be ASCII, and no letter, digit or line break"))
            }
        };
        let mut this =
            Self { kind, delimiter, null: null.into(), has_header: false, quote: b'"', escape: None };
        for option in options {
            match (option, kind) {
                (CopyOption::Format(same), _) if folded(&same) == name => {}
                (CopyOption::Encoding(name), _) if name.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                (CopyOption::Delimiter(c), Kind::Text | Kind::Csv) => this.delimiter = byte(c)?,
                (CopyOption::Null(text), Kind::Text | Kind::Csv) => this.null = text,
                (CopyOption::Header(is_on), Kind::Text | Kind::Csv) => this.has_header = is_on,
                (CopyOption::Quote(c), Kind::Csv) => this.quote = byte(c)?,
                (CopyOption::Escape(c), Kind::Csv) => this.escape = Some(byte(c)?),
                (other, _) => {
                    return Err(PgError::unsupported(format_args!(
                        "the COPY option {other} in the format {name}"
                    )));
                }
            }
        }
        if this.null.len() > NULL_BYTES_MAX || this.null.contains(['\r', '\n', this.delimiter.into()]) {
            return Err(invalid(&format!(
                "null string must have at most {NULL_BYTES_MAX} bytes, and no delimiter or line break"
            )));
        }
        if this.delimiter == if kind == Kind::Csv { this.quote } else { b'\\' } {
            return Err(invalid("delimiter must differ from the character that quotes or escapes it"));
        }
        Ok(this)
    }

    pub fn is_binary(&self) -> bool {
        self.kind == Kind::Binary
    }

    fn line<'a>(&self, values: impl ExactSizeIterator<Item = Option<&'a [u8]>>) -> CopyData {
        let (mut line, is_alone) = (Vec::new(), values.len() == 1);
        for value in values {
            match value {
                None => line.extend(self.null.bytes()),
                Some(value) if self.kind == Kind::Csv => self.write_csv(&mut line, value, is_alone),
                Some(value) => self.write_text(&mut line, value),
            }
            line.push(self.delimiter);
        }
        line.pop();
        line.push(b'\n');
        CopyData::new(line.into())
    }

    fn write_text(&self, line: &mut Vec<u8>, value: &[u8]) {
        for &byte in value {
            match byte {
                0x08..=0x0d => line.extend([b'\\', b"btnvfr"[usize::from(byte - 0x08)]]),
                _ if byte == b'\\' || byte == self.delimiter => line.extend([b'\\', byte]),
                _ => line.push(byte),
            }
        }
    }

    fn write_csv(&self, line: &mut Vec<u8>, value: &[u8], is_alone: bool) {
        // A line of `\.` would end the data.
        let is_marker = value == self.null.as_bytes() || (is_alone && value == b"\\.");
        if !is_marker && !value.iter().any(|byte| [self.delimiter, self.quote, b'\r', b'\n'].contains(byte)) {
            return line.extend(value);
        }
        let escape = self.escape.unwrap_or(self.quote);
        line.push(self.quote);
        for &byte in value {
            line.extend((byte == self.quote || byte == escape).then_some(escape));
            line.push(byte);
        }
        line.push(self.quote);
    }
}

/// Writes one message for each row.
pub struct Writer<'a> {
    options: &'a Options,
    /// Clients expect the binary header in the same message as the first row.
    unsent: &'static [u8],
}

impl<'a> Writer<'a> {
    pub fn start(options: &'a Options, columns: &Columns, out: &mut Responses) -> Self {
        let format = i8::from(options.is_binary());
        out.push(CopyOutResponse::new(format, columns.len() as i16, vec![format.into(); columns.len()]));
        if options.has_header {
            out.push(options.line(columns.iter().map(|(name, _)| Some(name.as_bytes()))));
        }
        Self { options, unsent: BINARY_HEADER }
    }

    pub fn write(&mut self, out: &mut Responses, row: &DataRow) {
        if self.options.is_binary() {
            return self.write_binary(out, row.field_count, &row.data);
        }
        let mut rest = &row.data[..];
        out.push(self.options.line((0..row.field_count).map(|_| {
            let length = usize::try_from(rest.get_i32()).ok()?;
            rest.split_off(..length)
        })));
    }

    pub fn finish(mut self, out: &mut Responses) {
        if self.options.is_binary() {
            self.write_binary(out, -1, &[]);
        }
        out.push(CopyDone::new());
    }

    fn write_binary(&mut self, out: &mut Responses, count: i16, values: &[u8]) {
        let mut data = std::mem::take(&mut self.unsent).to_vec();
        data.put_i16(count);
        data.extend(values);
        out.push(CopyData::new(data.into()));
    }
}
