//! The manifest of an append-only directory.

/// The files of a manifest: first the base, then the increments by their numbers. History files,
/// which a rewrite has made obsolete, are omitted.
///
/// # Errors
/// A line is invalid, or the manifest lists no files.
pub(super) fn files(text: &str) -> Result<Vec<String>, String> {
    let mut files = Vec::new();
    for line in
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (name, sequence, kind) =
            entry(line).ok_or_else(|| format!("invalid manifest line {line:?}"))?;
        match &*kind {
            "b" => files.push((0, sequence, name)),
            "i" => files.push((1, sequence, name)),
            _ => {}
        }
    }
    files.sort();
    if files.is_empty() {
        Err("the manifest lists no files".into())
    } else {
        Ok(files.into_iter().map(|(_, _, name)| name).collect())
    }
}

/// Parses a line `file NAME seq NUMBER type KIND`, ignoring further pairs. A name with a path is
/// rejected.
fn entry(line: &str) -> Option<(String, u64, String)> {
    let words = ferric_resp::words(line.as_bytes()).ok()?;
    let (mut name, mut sequence, mut kind) = (None, None, None);
    let (pairs, []) = words.as_chunks::<2>() else { return None };
    for [key, value] in pairs {
        let value = String::from_utf8(value.clone()).ok()?;
        match &**key {
            b"file" => name = Some(value),
            b"seq" => sequence = value.parse().ok(),
            b"type" => kind = Some(value),
            _ => {}
        }
    }
    let name = name.filter(|name| !name.contains(['/', '\\']) && name != "..")?;
    Some((name, sequence?, kind.filter(|kind| ["b", "i", "h"].contains(&&**kind))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_manifest() {
        let line = "file appendonly.aof.1.base.rdb seq 1 type b";
        assert_eq!(entry(line), Some(("appendonly.aof.1.base.rdb".into(), 1, "b".into())));
        let line = "file \"a b.aof\" seq 12 type i startoffset 44 endoffset 99";
        assert_eq!(entry(line), Some(("a b.aof".into(), 12, "i".into())));
        for line in
            ["", "file a", "file a seq x type i", "file a seq 1 type z", "file ../a seq 1 type i"]
        {
            assert_eq!(entry(line), None, "{line}");
        }
        let text = "file c seq 2 type i\r\n# x\nfile b seq 1 type i\nfile a seq 4 type b\nfile z seq 1 type h";
        assert_eq!(files(text), Ok(vec!["a".into(), "b".into(), "c".into()]));
        assert!(files("").is_err() && files("x").is_err());
    }
}
