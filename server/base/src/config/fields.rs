//! Macros that make the [`DirectiveKind`](super::kind::DirectiveKind) of a row from its field of the settings, and the usual bounds of numbers.

/// The largest `int` that Redis accepts.
pub(super) const INT_MAX: u64 = i32::MAX as u64;
/// The largest `long long` that Redis accepts.
pub(super) const LONG_MAX: u64 = i64::MAX as u64;
pub(super) const MB: u64 = 1 << 20;
pub(super) const GB: u64 = 1 << 30;

macro_rules! bool_of {
    ($($field:ident).+) => {
        $crate::config::kind::DirectiveKind::Bool {
            get: |s| s.$($field).+,
            set: |s, value| s.$($field).+ = value,
        }
    };
}

macro_rules! int_of {
    ($($field:ident).+, $min:expr, $max:expr) => {
        $crate::config::kind::DirectiveKind::Int {
            min: $min,
            max: $max,
            get: |s| s.$($field).+ as u64,
            set: |s, value| s.$($field).+ = value as _,
        }
    };
}

macro_rules! memory_of {
    ($($field:ident).+, $min:expr, $max:expr) => {
        $crate::config::kind::DirectiveKind::Memory {
            min: $min,
            max: $max,
            get: |s| s.$($field).+ as u64,
            set: |s, value| s.$($field).+ = value as _,
        }
    };
}

macro_rules! choice_of {
    ($($field:ident).+, $type:ty) => {{
        use $crate::config::kind::{Choice, DirectiveKind};
        DirectiveKind::Choice {
            names: <$type as Choice>::names,
            get: |s| Choice::name(s.$($field).+),
            set: |s, value| {
                s.$($field).+ = <$type as Choice>::parse(value)?;
                Ok(())
            },
        }
    }};
}

macro_rules! text_of {
    ($($field:ident).+, $form:expr) => {
        $crate::config::kind::DirectiveKind::Text {
            form: $form,
            get: |s| s.$($field).+.clone(),
            set: |s, value| {
                value.clone_into(&mut s.$($field).+);
                Ok(())
            },
        }
    };
}

macro_rules! secret_of {
    ($($field:ident).+, $form:expr) => {
        $crate::config::kind::DirectiveKind::Text {
            form: $form,
            get: |s| s.$($field).+.expose().to_owned(),
            set: |s, value| {
                s.$($field).+ = $crate::config::Secret::new(value);
                Ok(())
            },
        }
    };
}

pub(super) use {bool_of, choice_of, int_of, memory_of, secret_of, text_of};
