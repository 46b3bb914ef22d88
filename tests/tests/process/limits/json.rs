//! The cases of JSON documents.

use super::Case;

pub(super) const CASES: &[Case] = &[];

/// See [`super::others`].
pub(super) const REASONS: &[(&str, &str)] = &[(
    "paths have limits of their own",
    "json.arrappend json.arrindex json.arrinsert json.arrlen json.arrpop json.arrtrim json.clear json.debug json.del json.forget json.get
     json.merge json.mget json.mset json.numincrby json.nummultby json.numpowby json.objkeys json.objlen json.resp json.set json.strappend
     json.strlen json.toggle json.type",
)];
