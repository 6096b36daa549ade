//! Formats replies as text. The recursion depth equals a reply's nesting, which the parser bounds.

use ferric_resp::{DoubleFormat, DoubleText, Value};

/// The output format.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Format {
    /// With types, quotes and numbered elements.
    #[default]
    Human,
    /// The unchanged bytes, one element per line.
    Raw,
    Csv,
    Json,
}

/// The separators between elements and after replies in the raw format.
#[derive(Clone)]
pub(super) struct Delimiters {
    pub element: Vec<u8>,
    pub reply: Vec<u8>,
}

impl Default for Delimiters {
    fn default() -> Delimiters {
        Delimiters { element: b"\n".to_vec(), reply: b"\n".to_vec() }
    }
}

impl Format {
    /// Formats a reply for printing.
    pub(super) fn of(self, value: &Value, delimiters: &Delimiters) -> Vec<u8> {
        let text = match self {
            Format::Raw => {
                return [raw(value, &delimiters.element), delimiters.reply.clone()].concat();
            }
            Format::Human => human(value, 0),
            Format::Csv => csv(value),
            Format::Json => json(value),
        };
        (text + "\n").into_bytes()
    }
}

/// Quotes and escapes bytes so that they can be typed as input again.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for byte in bytes {
        match byte {
            b'\'' => text.push('\''),
            7 => text.push_str("\\a"),
            8 => text.push_str("\\b"),
            _ => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    text + "\""
}

fn raw(value: &Value, delimiter: &[u8]) -> Vec<u8> {
    let raw = |value: &Value| raw(value, delimiter);
    match value {
        Value::Null => Vec::new(),
        Value::Error(text) => [text, &b"\n"[..]].concat(),
        Value::Simple(text)
        | Value::Bulk(text)
        | Value::BigNumber(text)
        | Value::Verbatim { text, .. } => text.clone(),
        Value::Integer(number) => number.to_string().into_bytes(),
        Value::Double(number) => {
            DoubleText::new(*number, DoubleFormat::Shortest).as_bytes().to_vec()
        }
        Value::Boolean(truth) => format!("({truth})").into_bytes(),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            each(items, raw).join(delimiter)
        }
        Value::Map(pairs) => {
            each(pairs, |(name, value)| [raw(name), raw(value)].join(&b' ')).join(delimiter)
        }
    }
}

fn each<T, U>(items: &[T], show: impl Fn(&T) -> U) -> Vec<U> {
    items.iter().map(show).collect()
}

fn plain(value: &Value) -> String {
    String::from_utf8_lossy(&raw(value, b"\n")).into_owned()
}

/// All lines but the first begin with `indent` spaces.
fn human(value: &Value, indent: usize) -> String {
    match value {
        Value::Null => "(nil)".into(),
        Value::Bulk(bytes) => quoted(bytes),
        Value::Error(text) => format!("(error) {}", String::from_utf8_lossy(text)),
        Value::Integer(number) => format!("(integer) {number}"),
        Value::Double(_) => format!("(double) {}", plain(value)),
        Value::BigNumber(_) => format!("(big number) {}", plain(value)),
        Value::Simple(_) | Value::Verbatim { .. } | Value::Boolean(_) => plain(value),
        Value::Array(items) | Value::Push(items) => numbered(items, ("array", ')'), indent, human),
        Value::Set(items) => numbered(items, ("set", '~'), indent, human),
        Value::Map(pairs) => numbered(pairs, ("hash", '#'), indent, |(name, value), indent| {
            let value = human(value, indent);
            let gap =
                if value.contains('\n') { format!("\n{:indent$}", "") } else { String::new() };
            format!("{} => {gap}{value}", human(name, indent))
        }),
    }
}

fn numbered<T>(
    items: &[T],
    (kind, mark): (&str, char),
    indent: usize,
    show: fn(&T, usize) -> String,
) -> String {
    if items.is_empty() {
        return format!("(empty {kind})");
    }
    let width = items.len().to_string().len();
    let line = |(item, number): (&T, usize)| {
        format!("{number:width$}{mark} {}", show(item, indent + width + 2))
    };
    items.iter().zip(1..).map(line).collect::<Vec<_>>().join(&format!("\n{:indent$}", ""))
}

fn csv(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        Value::Error(text) => format!("ERROR,{}", quoted(text)),
        Value::Simple(text) | Value::Bulk(text) | Value::Verbatim { text, .. } => quoted(text),
        Value::Boolean(truth) => truth.to_string(),
        Value::Integer(_) | Value::Double(_) | Value::BigNumber(_) => plain(value),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => each(items, csv).join(","),
        Value::Map(pairs) => {
            each(pairs, |(name, value)| format!("{},{}", csv(name), csv(value))).join(",")
        }
    }
}

fn json(value: &Value) -> String {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    match value {
        Value::Null => "null".into(),
        Value::Error(text) => format!("{{\"error\":{}}}", string(&String::from_utf8_lossy(text))),
        Value::Boolean(truth) => truth.to_string(),
        Value::Integer(_) | Value::BigNumber(_) => plain(value),
        Value::Double(number) if number.is_finite() => plain(value),
        Value::Simple(_) | Value::Bulk(_) | Value::Verbatim { .. } | Value::Double(_) => {
            string(&plain(value))
        }
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            format!("[{}]", each(items, json).join(","))
        }
        Value::Map(pairs) => {
            let members =
                each(pairs, |(name, value)| format!("{}:{}", string(&plain(name)), json(value)));
            format!("{{{}}}", members.join(","))
        }
    }
}
