//! Storage tier statistics from INFO.

use std::fmt;

use ferric_resp::Value;

use crate::client::{Client, ClientError};

/// A server's statistics since its start. All are zero or empty for a server without tiers.
#[derive(Debug, Clone, Default)]
pub struct TierStats {
    /// Records read from disk because a command needed them.
    pub cold_reads: u64,
    /// Completed compactions.
    pub merges: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Size of the segment files, in bytes.
    pub disk_bytes: u64,
    /// How the store was recovered.
    pub recovery: String,
    /// Duration of the recovery.
    pub recovery_ms: u64,
}

impl TierStats {
    /// Reads the statistics with INFO.
    ///
    /// # Errors
    /// The server does not answer.
    pub fn of(client: &mut Client) -> Result<TierStats, ClientError> {
        let reply = client.call(&["INFO", "everything"])?;
        let Value::Bulk(text) = &reply else {
            return Err(ClientError::Io(std::io::Error::other(format!("INFO was {reply:?}"))));
        };
        Ok(TierStats::parse(&String::from_utf8_lossy(text)))
    }

    fn parse(text: &str) -> TierStats {
        let field = |name: &str| {
            let mut lines = text.lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or_default()
        };
        let number = |name: &str| field(name).parse().unwrap_or(0);
        TierStats {
            cold_reads: number("tier_cold_reads"),
            merges: number("merges"),
            checkpoints: number("checkpoints"),
            disk_bytes: number("disk_bytes"),
            recovery: field("recovery").to_owned(),
            recovery_ms: number("recovery_ms"),
        }
    }
}

impl fmt::Display for TierStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "opened from {} in {} ms; {} cold reads, {} merges, {} checkpoints; {} MiB on disk",
            if self.recovery.is_empty() { "?" } else { &self.recovery },
            self.recovery_ms,
            self.cold_reads,
            self.merges,
            self.checkpoints,
            self.disk_bytes >> 20
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_matched_by_their_whole_name() {
        let text =
            "merges_x:1\r\nmerges:7\r\n\r\n# Tiers\r\ntier_cold_reads:12\r\nrecovery:new\r\n";
        let figures = TierStats::parse(text);
        assert_eq!((figures.merges, figures.cold_reads, figures.checkpoints), (7, 12, 0));
        assert_eq!(figures.recovery, "new");
    }
}
