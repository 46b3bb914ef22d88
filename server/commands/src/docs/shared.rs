//! Arguments that commands of several families have.

use super::Argument;

pub(crate) const EX: Argument = Argument::integer("seconds").after("EX");
pub(crate) const PX: Argument = Argument::integer("milliseconds").after("PX");
pub(crate) const EXAT: Argument = Argument::unix_time("unix-time-seconds").after("EXAT");
pub(crate) const PXAT: Argument = Argument::unix_time("unix-time-milliseconds").after("PXAT");
pub(crate) const NX_OR_XX: Argument = Argument::oneof(
    "condition",
    &[Argument::token("nx", "NX"), Argument::token("xx", "XX")],
);
pub(crate) const EXPIRY_CONDITION: Argument = Argument::oneof(
    "condition",
    &[
        Argument::token("nx", "NX"),
        Argument::token("xx", "XX"),
        Argument::token("gt", "GT"),
        Argument::token("lt", "LT"),
    ],
);
pub(crate) const ORDER: Argument = Argument::oneof(
    "order",
    &[
        Argument::token("asc", "ASC"),
        Argument::token("desc", "DESC"),
    ],
)
.optional();
pub(crate) const LIMIT: Argument = Argument::block(
    "limit",
    &[Argument::integer("offset"), Argument::integer("count")],
)
.after("LIMIT")
.optional();
pub(crate) const FIELD_VALUES: Argument = Argument::block(
    "data",
    &[Argument::string("field"), Argument::string("value")],
)
.multiple();
