//! Detects which JSON module another server has. The same command may behave differently in each.

use super::store::JsonModule;

impl JsonModule {
    /// The directive with which writes create the missing objects on their path.
    pub const PATH_CREATION: &str = "json-auto-create-deep-paths";

    /// The module whose rules are those of TinyKV.
    pub const REDIS_8_8: Self = Self::redis(80_800);

    /// All versions of valkey-json have the same rules.
    pub const VALKEY: Self = Self {
        is_of_valkey: true,
        version: 0,
        creates_paths: None,
    };

    /// RedisJSON of this version.
    pub const fn redis(version: u32) -> Self {
        Self {
            is_of_valkey: false,
            version,
            creates_paths: None,
        }
    }

    /// Parses a line of INFO, after `module:`. `None` for another module.
    pub fn of_info(line: &str) -> Option<Self> {
        let part = |name| line.split(',').find_map(|part| part.strip_prefix(name));
        match part("name=")? {
            "json" => Some(Self::VALKEY),
            "ReJSON" => part("ver=")?.parse().ok().map(Self::redis),
            _ => None,
        }
    }

    /// The module of the server that wrote this metadata field into an RDB file. A later field overrides an earlier one.
    pub fn of_file(name: &[u8], value: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(value)
            .ok()?
            .split('.')
            .map(|it| it.parse::<u8>().ok().map(u32::from));
        match name {
            b"valkey-ver" => Some(Self::VALKEY),
            b"tinykv-writer" => Some(Self::REDIS_8_8),
            // The first release of a series has the most faults, so it is the careful guess.
            b"redis-ver" => Some(Self::redis(match numbers.next()?? {
                major @ 8.. => major * 10_000 + numbers.next()?? * 100,
                _ => 20_400,
            })),
            _ => None,
        }
    }

    /// Whether JSON.DEL keeps a root without children, as Valkey and Redis Stack do.
    pub fn keeps_empty_root(self) -> bool {
        self.is_of_valkey || self.version < 80_000
    }

    /// Whether the server is Redis 8.12 or later. Its release candidates have the versions 8.11.x.
    pub fn is_of_redis_8_12(self) -> bool {
        !self.is_of_valkey && self.version >= 81_100
    }
}
