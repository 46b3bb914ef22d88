//! IF of FT.ADD. It decides about a write, so all replicas must evaluate it alike, on any platform.

use bytes::Bytes;
use keyspace::dataset::{Object, View};
use search::{Condition, FieldKind, Schema, Value};

use crate::error::{CommandError, CommandResult};
use crate::number::parse_f64;

/// The other functions depend on a mathematical library or on the version of Unicode, or can take long.
const FUNCTIONS: [&str; 4] = ["exists", "strlen", "to_number", "to_str"];

/// A longer condition, or a longer value in it, is refused. That keeps the work below a millisecond or two.
const MAX_BYTES: usize = 1024;
const MAX_VALUE_BYTES: usize = 16 << 10;

/// The fuel for each byte of a condition, with the longest values.
pub(super) const FUEL_OF_BYTE: u64 = 100;

/// Whether the hash at `key` meets the condition. It does not if that uses a missing field outside `exists()`.
pub(super) fn holds(
    text: &[u8],
    schema: &Schema,
    view: &View<'_>,
    key: &[u8],
) -> CommandResult<bool> {
    let too_long = || {
        CommandError::reply(format!(
            "SEARCH_LIMIT_OVER IF may have {MAX_BYTES} bytes, and read values of {MAX_VALUE_BYTES} bytes"
        ))
    };
    if text.len() > MAX_BYTES {
        return Err(too_long());
    }
    let condition = Condition::parse(text)?;
    if let Some(name) = condition
        .functions()
        .iter()
        .find(|it| !FUNCTIONS.contains(it))
    {
        return Err(CommandError::reply(format!(
            "ERR `{name}` is not supported in IF, which has only the functions {}",
            FUNCTIONS.join(", ")
        )));
    }
    let object = view.peek(key)?;
    let (hash, mut values) = (object.as_ref().and_then(Object::hash), Vec::new());
    for name in condition.properties() {
        let unknown = || {
            CommandError::quoting([
                b"SEARCH_PROP_NOT_FOUND Property not loaded nor in pipeline: `",
                &name,
                b"`",
            ])
        };
        let (_, field) = schema.field(&name).ok_or_else(unknown)?;
        let Some(item) = hash.and_then(|hash| hash.get(&field.path, |it| view.element_hash(it)))
        else {
            continue;
        };
        if item.len() > MAX_VALUE_BYTES {
            return Err(too_long());
        }
        let bytes = Bytes::from(item.to_vec());
        let number = parse_f64(&bytes).filter(|_| matches!(field.kind, FieldKind::Numeric));
        values.push((name, number.map_or(Value::Text(bytes), Value::Number)));
    }
    match condition.holds_strictly(values) {
        Err(search::Error::MissingValue(_)) => Ok(false),
        holds => Ok(holds?),
    }
}
