//! JSON values as text.

use super::packed;
use super::value::{Json, Number, Shape};

/// [`emit_text`] passes its text on when it has this many bytes.
const STREAMED_BYTES: usize = 16 << 10;

/// White space. The default is no white space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style<'a> {
    /// Written before a child, once for each level.
    pub indent: &'a [u8],
    /// Ends a line.
    pub newline: &'a [u8],
    /// Written between a name and its value.
    pub space: &'a [u8],
}

impl Style<'_> {
    /// The approximate bytes of white space in the text of a value that is `depth` levels deep.
    pub fn bytes_in(self, value: Json<'_>, depth: usize) -> usize {
        if self == Self::default() {
            return 0;
        }
        let line = self.newline.len() + (depth + 1) * self.indent.len();
        let of_child = |(name, child): (&[u8], _)| {
            let space = if name.is_empty() { 0 } else { self.space.len() };
            self.bytes_in(child, depth + 1).saturating_add(line + space)
        };
        value
            .children()
            .map(of_child)
            .fold(0, usize::saturating_add)
    }
}

/// Writes values, up to a limit.
pub struct Printer<'a> {
    out: Vec<u8>,
    /// `None` without white space.
    style: Option<Style<'a>>,
    depth: usize,
    max_bytes: usize,
}

/// The text of a value, without white space.
pub fn text(value: Json<'_>) -> Vec<u8> {
    let mut printer = Printer::new(Style::default(), usize::MAX);
    printer.value(value);
    printer.out
}

/// Passes the [`text`] of a value to `emit`, in parts.
pub(super) fn emit_text(value: Json<'_>, emit: &mut dyn FnMut(&[u8])) {
    let mut printer = Printer::new(Style::default(), usize::MAX);
    printer.stream(value, emit);
    emit(&printer.out);
}

impl<'a> Printer<'a> {
    /// A printer that stops soon after the text exceeds `max_bytes`.
    pub fn new(style: Style<'a>, max_bytes: usize) -> Self {
        let has_space = style.indent.len() + style.newline.len() + style.space.len() > 0;
        Self {
            out: Vec::with_capacity(64),
            style: has_space.then_some(style),
            depth: 0,
            max_bytes,
        }
    }

    /// The text; `None` if it is too long.
    pub fn finish(self) -> Option<Vec<u8>> {
        (!self.is_full()).then_some(self.out)
    }

    fn is_full(&self) -> bool {
        self.out.len() > self.max_bytes
    }

    /// Writes a value.
    pub fn value(&mut self, value: Json<'_>) {
        self.out
            .reserve(value.packed.len() + value.packed.len() / 2);
        self.child(value);
    }

    /// Most values, and nearly all names, are plain strings.
    #[inline(always)]
    fn child(&mut self, value: Json<'_>) {
        match packed::plain_string(value.packed) {
            Some(text) => self.plain_string(text),
            None => self.any_child(value),
        }
    }

    fn any_child(&mut self, value: Json<'_>) {
        match value.shape() {
            Shape::Null => self.out.extend_from_slice(b"null"),
            Shape::Boolean(true) => self.out.extend_from_slice(b"true"),
            Shape::Boolean(false) => self.out.extend_from_slice(b"false"),
            Shape::Number(number) => self.number(number),
            Shape::String(text) => self.string(text),
            Shape::Array => self.children(*b"[]", value),
            Shape::Object => self.children(*b"{}", value),
        }
    }

    #[inline(never)]
    fn children(&mut self, brackets: [u8; 2], value: Json<'_>) {
        let mut children = value.children();
        let children = std::iter::from_fn(move || children.next_packed());
        self.enclose(brackets, children, |printer, (name, value)| {
            if !name.is_empty() {
                printer.child(Json::flat(name));
                printer.colon();
            }
            printer.child(value);
        });
    }

    /// Writes an array. `fill` passes each element to the function that it gets, and its result is returned.
    pub fn array<R>(&mut self, fill: impl FnOnce(&mut dyn FnMut(Json<'_>)) -> R) -> R {
        self.open(b'[');
        let mut has_children = false;
        let result = fill(&mut |value| {
            if !self.is_full() {
                self.separate(&mut has_children);
                self.value(value);
            }
        });
        self.close(b']', has_children);
        result
    }

    /// Writes an object. `write` writes the value of each member.
    pub fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.enclose(*b"{}", members, |printer, (name, value)| {
            printer.string(name);
            printer.colon();
            write(printer, value);
        });
    }

    #[inline]
    fn colon(&mut self) {
        self.out.push(b':');
        if let Some(style) = self.style {
            self.out.extend_from_slice(style.space);
        }
    }

    #[inline]
    fn enclose<T>(
        &mut self,
        [open, close]: [u8; 2],
        children: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.open(open);
        let mut has_children = false;
        for child in children {
            if self.is_full() {
                break;
            }
            self.separate(&mut has_children);
            write(self, child);
        }
        self.close(close, has_children);
    }

    #[inline]
    fn open(&mut self, bracket: u8) {
        self.out.push(bracket);
        self.depth += 1;
    }

    /// Writes the separator before a child.
    #[inline]
    fn separate(&mut self, has_children: &mut bool) {
        if std::mem::replace(has_children, true) {
            self.out.push(b',');
        }
        self.new_line();
    }

    #[inline]
    fn close(&mut self, bracket: u8, has_children: bool) {
        self.depth -= 1;
        if has_children {
            self.new_line();
        }
        self.out.push(bracket);
    }

    #[inline]
    fn new_line(&mut self) {
        if let Some(style) = self.style {
            self.indent(style);
        }
    }

    #[cold]
    fn indent(&mut self, style: Style<'_>) {
        let levels = if style.indent.is_empty() {
            0
        } else {
            self.depth
        };
        for part in std::iter::once(style.newline).chain(std::iter::repeat_n(style.indent, levels))
        {
            if !self.is_full() {
                self.out.extend_from_slice(part);
            }
        }
    }

    /// Scripts see these digits, so another format needs a new level.
    fn number(&mut self, number: Number) {
        let (mut integer, mut float) = (itoa::Buffer::new(), zmij::Buffer::new());
        let digits = match number {
            Number::Integer(number) => integer.format(number),
            Number::Unsigned(number) => integer.format(number),
            Number::Float(number) => float.format_finite(number),
        };
        match digits.as_bytes() {
            // Redis writes no plus in an exponent, which has two or three digits then.
            [.., b'+', _, _] | [.., b'+', _, _, _] => {
                self.out.extend(digits.bytes().filter(|byte| *byte != b'+'))
            }
            digits => self.out.extend_from_slice(digits),
        }
    }

    #[inline(always)]
    fn plain_string(&mut self, text: &[u8]) {
        self.out.push(b'"');
        self.out.extend_from_slice(text);
        self.out.push(b'"');
    }

    #[inline(never)]
    fn string(&mut self, text: &[u8]) {
        if !packed::needs_escape(text) {
            return self.plain_string(text);
        }
        self.out.push(b'"');
        self.escaped(text);
        self.out.push(b'"');
    }

    fn escaped(&mut self, text: &[u8]) {
        for &byte in text {
            match byte {
                b'"' | b'\\' => self.out.extend([b'\\', byte]),
                b'\x08' => self.out.extend(br"\b"),
                b'\x0c' => self.out.extend(br"\f"),
                b'\n' => self.out.extend(br"\n"),
                b'\r' => self.out.extend(br"\r"),
                b'\t' => self.out.extend(br"\t"),
                ..b' ' => self.out.extend(format!(r"\u{byte:04x}").bytes()),
                _ => self.out.push(byte),
            }
        }
    }

    /// Like [`Self::value`], but moves the text to `emit` as it grows.
    fn stream(&mut self, value: Json<'_>, emit: &mut dyn FnMut(&[u8])) {
        match value.shape() {
            Shape::String(text) => self.stream_string(text, emit),
            Shape::Array => self.enclose(*b"[]", value.children(), |printer, (_, child)| {
                printer.stream(child, emit);
            }),
            Shape::Object => self.enclose(*b"{}", value.children(), |printer, (name, child)| {
                printer.stream_string(name, emit);
                printer.colon();
                printer.stream(child, emit);
            }),
            _ => self.any_child(value),
        }
        self.emit_if_long(emit);
    }

    fn stream_string(&mut self, text: &[u8], emit: &mut dyn FnMut(&[u8])) {
        self.out.push(b'"');
        for part in text.chunks(STREAMED_BYTES) {
            match packed::needs_escape(part) {
                true => self.escaped(part),
                false => self.out.extend_from_slice(part),
            }
            self.emit_if_long(emit);
        }
        self.out.push(b'"');
    }

    fn emit_if_long(&mut self, emit: &mut dyn FnMut(&[u8])) {
        if self.out.len() >= STREAMED_BYTES {
            emit(&self.out);
            self.out.clear();
        }
    }
}
