//! The server's files that are not part of the store, but are needed when it is opened again.

use std::path::Path;

use crate::acl;
use crate::config::Config;

/// The default ACL file.
pub const USERS: &str = "users.acl";
/// The settings saved by CONFIG REWRITE.
pub const SETTINGS: &str = "settings.conf";
/// The configuration of a cluster node's last start.
pub const STARTUP: &str = "STARTUP";
/// In a backup or a restore of one group of a cluster: its slots, and those of the other groups.
pub const GROUP_LIST: &str = "groups.txt";
/// All of these file names.
pub const NAMES: &[&str] = &[USERS, SETTINGS, STARTUP, GROUP_LIST];
/// Left by a clean stop of a server that has replicas. No copy of the store may have it.
pub const STOPPED: &str = "STOPPED";

/// Checks that a server would start with this text in the file called `name`.
///
/// # Errors
/// The reason why it would not.
pub fn verify(name: &str, path: &Path, text: &[u8]) -> Result<(), String> {
    if name == USERS {
        return acl::verify(path, text);
    }
    // A node that cannot read its startup record writes a new one, and none reads the groups.
    if [STARTUP, GROUP_LIST].contains(&name) {
        Ok(())
    } else {
        Config::detached().try_changes(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_right(name: &str, text: &str) -> bool {
        verify(name, Path::new(name), text.as_bytes()).is_ok()
    }

    /// The text as editors save it: with a byte order mark, in UTF-16, with other line ends, with a
    /// comment, without a final newline.
    fn saved(text: &str) -> Vec<Vec<u8>> {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let marked = format!("\u{feff}{text}");
        vec![
            marked.clone().into_bytes(),
            utf16(&marked),
            utf16(&marked.replace('\n', "\r\n")),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            text.replace('\n', " \n\n \n").into_bytes(),
            format!("# kept for Käthe\n{text}\n\n").into_bytes(),
            text.trim_end().as_bytes().to_vec(),
        ]
    }

    #[test]
    fn files_are_read_in_any_encoding_and_line_ending() {
        for text in saved("user default on nopass ~* &* +@all\nuser a off (~b +get)\n") {
            assert_eq!(verify(USERS, Path::new(USERS), &text), Ok(()), "{text:?}");
        }
        for text in saved("maxclients 12 -> 7\ntimeout 0 -> 9\n") {
            assert_eq!(verify(SETTINGS, Path::new(SETTINGS), &text), Ok(()), "{text:?}");
        }
        for (text, cause) in [
            (
                &b"# mine\r\nuser a on >gr\xfc\xdfe\r\n"[..],
                "users.acl:2: a password is not in UTF-8",
            ),
            ("user shop\u{a0}>a ~* +@all".as_bytes(), "users.acl:1: there is a no-break space"),
            ("user\u{a0}shop on".as_bytes(), "users.acl:1: there is a no-break space"),
        ] {
            let why = verify(USERS, Path::new(USERS), text).expect_err("refused");
            assert!(why.starts_with(cause), "{why}");
        }
        // ACL SAVE writes names and patterns with arbitrary bytes.
        assert_eq!(verify(USERS, Path::new(USERS), "user a\u{a0}b on ~k\u{ff}".as_bytes()), Ok(()));
    }

    #[test]
    fn files_that_stop_a_start_are_found() {
        assert!(is_right(USERS, "user default on nopass ~* &* +@all\nuser a off (~b +get)\n"));
        assert!(!is_right(USERS, "user a on +nothing\n") && !is_right(USERS, "a"));
        assert!(
            is_right(SETTINGS, "") && is_right(SETTINGS, "maxclients 12 -> 7\ntimeout 0 -> 9\n")
        );
        assert!(!is_right(SETTINGS, "maxclients 12 -> x\n") && !is_right(SETTINGS, "x"));
    }
}
