//! The COMMAND DOCS entries for the geo commands, sorted by name.

use crate::docs::shared::{NX_OR_XX, ORDER};
use crate::docs::{Argument, Doc};

const KEY: Argument = Argument::key("key", 0);
const UNIT: Argument = Argument::oneof(
    "unit",
    &[
        Argument::token("m", "M"),
        Argument::token("km", "KM"),
        Argument::token("ft", "FT"),
        Argument::token("mi", "MI"),
    ],
);
const POINT: &[Argument] = &[Argument::double("longitude"), Argument::double("latitude")];
const FROM: Argument = Argument::oneof(
    "from",
    &[
        Argument::string("member").after("FROMMEMBER"),
        Argument::block("fromlonlat", POINT).after("FROMLONLAT"),
    ],
);
const BY: Argument = Argument::oneof(
    "by",
    &[
        Argument::block(
            "circle",
            &[Argument::double("radius").after("BYRADIUS"), UNIT],
        ),
        Argument::block(
            "box",
            &[
                Argument::double("width").after("BYBOX"),
                Argument::double("height"),
                UNIT,
            ],
        ),
    ],
);
const POLYGON: Argument = Argument::block(
    "polygon",
    &[
        Argument::integer("num-vertices").after("BYPOLYGON"),
        Argument::block("first", POINT),
        Argument::block("second", POINT),
        Argument::block("further", POINT).multiple(),
    ],
)
.since("9.0.0");
const AREA: Argument = Argument::oneof("area", &[Argument::block("around", &[FROM, BY]), POLYGON]);
const COUNT: Argument = Argument::block(
    "count-block",
    &[
        Argument::integer("count").after("COUNT"),
        Argument::token("any", "ANY").optional(),
    ],
)
.optional();
const COUNT_OF_RADIUS: Argument = Argument::block(
    "count-block",
    &[
        Argument::integer("count").after("COUNT"),
        Argument::token("any", "ANY").since("6.2.0").optional(),
    ],
)
.optional();

pub(super) const GEOADD: &Doc = &Doc::new(
    "geoadd",
    "3.2.0",
    "Adds places to a sorted set, or moves them.",
)
.complexity("O(log(N))")
.arguments(&[
    KEY,
    NX_OR_XX.since("6.2.0").optional(),
    Argument::token("change", "CH").since("6.2.0").optional(),
    Argument::block(
        "data",
        &[
            Argument::double("longitude"),
            Argument::double("latitude"),
            Argument::string("member"),
        ],
    )
    .multiple(),
]);

pub(super) const GEODIST: &Doc =
    &Doc::new("geodist", "3.2.0", "Reports how far apart two places are.")
        .complexity("O(1)")
        .arguments(&[
            KEY,
            Argument::string("member1"),
            Argument::string("member2"),
            UNIT.optional(),
        ]);

pub(super) const GEOHASH: &Doc = &Doc::new("geohash", "3.2.0", "Returns the geohashes of places.")
    .complexity("O(1)")
    .arguments(&[KEY, Argument::string("member").optional().multiple()]);

pub(super) const GEOPOS: &Doc = &Doc::new("geopos", "3.2.0", "Reports where places are.")
    .complexity("O(1)")
    .arguments(&[KEY, Argument::string("member").optional().multiple()]);

pub(super) const GEORADIUS: &Doc = &Doc::new(
    "georadius",
    "3.2.0",
    "Finds the places around a point, and may store them.",
)
.complexity("O(N+log(M))")
.deprecated(
    "6.2.0",
    "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument",
)
.arguments(&[
    KEY,
    Argument::double("longitude"),
    Argument::double("latitude"),
    Argument::double("radius"),
    UNIT,
    Argument::token("withcoord", "WITHCOORD").optional(),
    Argument::token("withdist", "WITHDIST").optional(),
    Argument::token("withhash", "WITHHASH").optional(),
    COUNT_OF_RADIUS,
    ORDER,
    Argument::key("key", 1).after("STORE").optional(),
    Argument::key("key", 2).after("STOREDIST").optional(),
]);

pub(super) const GEORADIUS_RO: &Doc =
    &Doc::new("georadius_ro", "3.2.10", "Finds the places around a point.")
        .complexity("O(N+log(M))")
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
        .arguments(&[
            KEY,
            Argument::double("longitude"),
            Argument::double("latitude"),
            Argument::double("radius"),
            UNIT,
            Argument::token("withcoord", "WITHCOORD").optional(),
            Argument::token("withdist", "WITHDIST").optional(),
            Argument::token("withhash", "WITHHASH").optional(),
            COUNT_OF_RADIUS,
            ORDER,
        ]);

pub(super) const GEORADIUSBYMEMBER: &Doc = &Doc::new(
    "georadiusbymember",
    "3.2.0",
    "Finds the places around another, and may store them.",
)
.complexity("O(N+log(M))")
.deprecated(
    "6.2.0",
    "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
)
.arguments(&[
    KEY,
    Argument::string("member"),
    Argument::double("radius"),
    UNIT,
    Argument::token("withcoord", "WITHCOORD").optional(),
    Argument::token("withdist", "WITHDIST").optional(),
    Argument::token("withhash", "WITHHASH").optional(),
    COUNT,
    ORDER,
    Argument::key("key", 1).after("STORE").optional(),
    Argument::key("key", 2).after("STOREDIST").optional(),
]);

pub(super) const GEORADIUSBYMEMBER_RO: &Doc = &Doc::new(
    "georadiusbymember_ro",
    "3.2.10",
    "Finds the places around another.",
)
.complexity("O(N+log(M))")
.deprecated(
    "6.2.0",
    "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments",
)
.arguments(&[
    KEY,
    Argument::string("member"),
    Argument::double("radius"),
    UNIT,
    Argument::token("withcoord", "WITHCOORD").optional(),
    Argument::token("withdist", "WITHDIST").optional(),
    Argument::token("withhash", "WITHHASH").optional(),
    COUNT,
    ORDER,
]);

pub(super) const GEOSEARCH: &Doc = &Doc::new(
    "geosearch",
    "6.2.0",
    "Finds the places within a circle, a box or a polygon.",
)
.complexity("O(N+log(M))")
.arguments(&[
    KEY,
    AREA,
    ORDER,
    COUNT,
    Argument::token("withcoord", "WITHCOORD").optional(),
    Argument::token("withdist", "WITHDIST").optional(),
    Argument::token("withhash", "WITHHASH").optional(),
]);

pub(super) const GEOSEARCHSTORE: &Doc = &Doc::new(
    "geosearchstore",
    "6.2.0",
    "Stores the places within a circle, a box or a polygon.",
)
.complexity("O(N+log(M))")
.arguments(&[
    Argument::key("destination", 0),
    Argument::key("source", 1),
    AREA,
    ORDER,
    COUNT,
    Argument::token("storedist", "STOREDIST").optional(),
]);
