//! The Redis version that the server reports, and follows where versions differ.

use ferric_resp::DoubleFormat;

/// A value of the setting `reported-redis-version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisVersion {
    /// Redis 7.0.
    V7_0,
    /// Redis 7.4, the default.
    V7_4,
    /// Redis 8.8.
    V8_8,
}

impl RedisVersion {
    /// The version at this position among the setting's choices.
    #[inline]
    pub(crate) fn of_choice(position: i64) -> RedisVersion {
        match position {
            0 => RedisVersion::V7_0,
            1 => RedisVersion::V7_4,
            _ => RedisVersion::V8_8,
        }
    }

    /// The version as INFO and HELLO show it.
    pub const fn text(self) -> &'static str {
        match self {
            RedisVersion::V7_0 => "7.0.0",
            RedisVersion::V7_4 => "7.4.0",
            RedisVersion::V8_8 => "8.8.0",
        }
    }

    /// How this version prints scores and other doubles.
    #[inline]
    pub fn double_format(self) -> DoubleFormat {
        match self {
            RedisVersion::V7_0 => DoubleFormat::SeventeenDigits,
            RedisVersion::V7_4 | RedisVersion::V8_8 => DoubleFormat::Shortest,
        }
    }
}
