//! `maxmemory-clients`: a number of bytes, or a percentage of `maxmemory`.

use super::kind::memory_bytes;
use super::settings::Settings;

/// The least limit that a percentage can give. A smaller one is a mistake, and would close all clients.
const LEAST_PART_BYTES: u64 = 128 << 10;

/// The memory limit for all clients together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsLimit {
    /// A number of bytes. 0 means no limit.
    Bytes(u64),
    /// A percentage of `maxmemory`.
    Percent(u64),
}

impl Default for ClientsLimit {
    fn default() -> Self {
        Self::Bytes(0)
    }
}

impl ClientsLimit {
    /// Reads `100mb` or `5%`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || "argument must be a memory or percent value".to_owned();
        let Some(percent) = text.strip_suffix('%') else {
            let bytes = memory_bytes(text).filter(|bytes| *bytes <= i64::MAX as u64);
            return bytes.map(Self::Bytes).ok_or_else(wrong);
        };
        let is_number = percent.bytes().all(|byte| byte.is_ascii_digit());
        match percent.parse::<u64>() {
            Ok(0) => Ok(Self::default()),
            Ok(percent @ 1..=100) if is_number => Ok(Self::Percent(percent)),
            Ok(_) if is_number => {
                Err("percentage argument must be less or equal to 100".to_owned())
            }
            _ => Err(wrong()),
        }
    }

    /// The value as CONFIG GET shows it.
    pub fn text(self) -> String {
        match self {
            Self::Bytes(bytes) => bytes.to_string(),
            Self::Percent(percent) => format!("{percent}%"),
        }
    }
}

impl Settings {
    /// The memory limit for all clients together; `None` without a limit.
    #[inline]
    pub fn clients_limit_bytes(&self) -> Option<u64> {
        match self.maxmemory_clients {
            ClientsLimit::Bytes(0) => None,
            ClientsLimit::Bytes(bytes) => Some(bytes),
            ClientsLimit::Percent(_) if self.maxmemory_bytes == 0 => None,
            ClientsLimit::Percent(percent) => {
                let part = u128::from(self.maxmemory_bytes) * u128::from(percent) / 100;
                Some((part as u64).max(LEAST_PART_BYTES))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_percentages_are_parsed() {
        for (text, shown) in [
            ("0", "0"),
            ("1mb", "1048576"),
            ("5%", "5%"),
            ("0%", "0"),
            ("100%", "100%"),
        ] {
            assert_eq!(
                ClientsLimit::parse(text).map(ClientsLimit::text),
                Ok(shown.to_owned())
            );
        }
        for text in [
            "",
            "%",
            "x%",
            "-5",
            "-5%",
            "+5%",
            "5.5%",
            "101%",
            "99999999999gb",
        ] {
            ClientsLimit::parse(text).expect_err(text);
        }
    }

    #[test]
    fn a_percentage_follows_maxmemory() {
        let mut settings = Settings {
            maxmemory_clients: ClientsLimit::Percent(7),
            ..Settings::default()
        };
        assert_eq!(settings.clients_limit_bytes(), None);
        settings.maxmemory_bytes = 100 << 20;
        assert_eq!(settings.clients_limit_bytes(), Some(7 << 20));
        settings.maxmemory_bytes = 1000;
        assert_eq!(settings.clients_limit_bytes(), Some(LEAST_PART_BYTES));
        settings.maxmemory_clients = ClientsLimit::Bytes(5);
        assert_eq!(settings.clients_limit_bytes(), Some(5));
    }
}
