//! Parses times in common human formats. An ambiguous time is refused, and the error names both
//! meanings.

use ferric_archive::time::{date_of_days, days_of_date, show};

const DAY: i64 = 86_400;
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// Abbreviations that have one meaning, with their hours east of UTC. CST, IST and BST have
/// several.
const ZONES: [(&str, i64); 16] = [
    ("z", 0),
    ("utc", 0),
    ("gmt", 0),
    ("cet", 1),
    ("cest", 2),
    ("eet", 2),
    ("eest", 3),
    ("jst", 9),
    ("aest", 10),
    ("aedt", 11),
    ("est", -5),
    ("edt", -4),
    ("mst", -7),
    ("mdt", -6),
    ("pst", -8),
    ("pdt", -7),
];
const UNITS: [(&str, i64); 5] =
    [("seconds", 1), ("minutes", 60), ("hours", 3600), ("days", DAY), ("weeks", 7 * DAY)];
/// The operator's clock may be this far ahead of this machine's, in seconds.
const MAX_SKEW_SECONDS: i64 = 60;

/// The seconds by which local time is ahead of UTC at a Unix time.
pub(super) type Zone<'z> = &'z dyn Fn(i64) -> i64;

/// The [`Zone`] of this process.
pub(super) fn local_offset(unix_s: i64) -> i64 {
    // SAFETY: `tm` consists of integers and a pointer, for which zero is valid; both pointers are
    // valid for the call, which leaves the offset at zero if it fails.
    unsafe {
        let mut fields: libc::tm = std::mem::zeroed();
        libc::localtime_r(&unix_s, &raw mut fields);
        fields.tm_gmtoff
    }
}

/// The moment that `text` names, in Unix milliseconds.
///
/// # Errors
/// It names none, several, or one in the future.
pub(super) fn parse(text: &str, now_ms: u64, zone: Zone<'_>) -> Result<u64, String> {
    let (lower, now) = (text.trim().to_lowercase(), (now_ms / 1000) as i64);
    let seconds = match unix(&lower).or_else(|| relative(&lower).map(|ago| now - ago)) {
        Some(seconds) => Ok(seconds),
        None => Fields::read(&lower).and_then(|fields| fields.resolve(now, zone)),
    };
    match seconds.map_err(|why| format!("the time {text:?} {why}"))? {
        ..0 => Err(format!("the time {text:?} is before 1970")),
        seconds if seconds > now + MAX_SKEW_SECONDS => Err(format!(
            "the time {text:?} is {}, which is in the future",
            show(seconds as u64 * 1000)
        )),
        seconds => Ok(seconds as u64 * 1000),
    }
}

fn number(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.len() <= 19 && text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970.
fn unix(text: &str) -> Option<i64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    number(whole).and(number(fraction)).filter(|_| [10, 13, 16, 19].contains(&whole.len()))?;
    number(&whole[..10])
}

/// The seconds in `10 minutes ago`, `-1h30m` or `an hour ago`.
fn relative(text: &str) -> Option<i64> {
    if text == "now" {
        return Some(0);
    }
    let text = text.strip_suffix("ago").or(text.strip_prefix('-')).unwrap_or(text).trim();
    let one = text.strip_prefix("an ").or(text.strip_prefix("a ")).map(|unit| format!("1{unit}"));
    let text = one.as_deref().unwrap_or(text).replace(" and ", "").replace([' ', ','], "");
    let (mut rest, mut total) = (&text[..], None);
    while !rest.is_empty() {
        let (count, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (unit, after) =
            after.split_at(after.find(|it: char| !it.is_alphabetic()).unwrap_or(after.len()));
        let unit = match unit {
            "secs" | "mins" => &unit[..3],
            "hr" | "hrs" => "h",
            unit => unit,
        };
        let (_, seconds) = UNITS.iter().find(|(name, _)| name.starts_with(unit))?;
        let count: f64 = count.parse().ok().filter(|count| (0.0..1e9).contains(count))?;
        (rest, total) = (after, Some(total.unwrap_or(0) + (count * *seconds as f64) as i64));
    }
    total
}

/// The fields that have been parsed from a date and time.
#[derive(Default)]
struct Fields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    days_ago: Option<i64>,
    has_weekday: bool,
    /// Hour, minute and second.
    clock: Option<[i64; 3]>,
    is_pm: Option<bool>,
    offset: Option<i64>,
}

const UNKNOWN: &str =
    "is not understood; write it as 2026-11-20 14:30:00, 2026-11-20T13:30:00Z or 10 minutes ago";

fn set<T>(field: &mut Option<T>, value: T) -> Result<(), String> {
    field.replace(value).map_or(Ok(()), |_| Err(UNKNOWN.into()))
}

/// `+02:00`, `-0500` or `+2`, in seconds.
fn offset(text: &str) -> Option<i64> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let digits = text.strip_prefix(['+', '-'])?.replace(':', "");
    let (hours, minutes) = match number(&digits)? {
        hours if digits.len() <= 2 => (hours, 0),
        both => (both / 100, both % 100),
    };
    (hours <= 14 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
}

impl Fields {
    fn read(text: &str) -> Result<Fields, String> {
        // The T of ISO 8601 stands between two digits.
        let bytes = text.as_bytes();
        let is_digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
        let spaced = text.char_indices().map(|(at, letter)| match letter {
            't' | '_' if is_digit(at.wrapping_sub(1)) && is_digit(at + 1) => ' ',
            ',' if is_digit(at.wrapping_sub(1)) && is_digit(at + 1) && text[..at].contains(':') => {
                '.'
            }
            ',' => ' ',
            letter => letter,
        });
        let mut fields = Fields::default();
        spaced.collect::<String>().split_whitespace().try_for_each(|word| fields.word(word))?;
        Ok(fields)
    }

    fn word(&mut self, word: &str) -> Result<(), String> {
        let named = |names: &[&str]| {
            let word = word.trim_end_matches('.');
            names.iter().position(|name| word.len() >= 3 && name.starts_with(word))
        };
        let zoneless = word.strip_prefix("utc").or(word.strip_prefix("gmt")).unwrap_or(word);
        if let Some(seconds) = offset(zoneless) {
            // Go and Git write an offset and a name.
            self.offset = Some(seconds);
        } else if let Some((_, hours)) = ZONES.iter().find(|(name, _)| *name == word) {
            self.offset.get_or_insert(hours * 3600);
        } else if let Some(month) = named(&MONTHS) {
            set(&mut self.month, month as i64 + 1)?;
        } else if named(&WEEKDAYS).is_some() {
            self.has_weekday = true;
        } else if word.starts_with(|first: char| first.is_ascii_digit()) {
            self.numeric(word)?;
        } else {
            match word {
                "at" | "on" | "of" => {}
                "today" | "yesterday" => set(&mut self.days_ago, (word != "today").into())?,
                "am" | "pm" => set(&mut self.is_pm, word == "pm")?,
                "noon" => set(&mut self.clock, [12, 0, 0])?,
                _ if self.clock.is_some() && self.offset.is_some() && word.len() <= 5 => {}
                _ if self.clock.is_some() && word.len() <= 5 && word.ends_with('t') => {
                    let zone = word.to_uppercase();
                    return Err(format!(
                        "is ambiguous: {zone} may be several zones; give an offset such as -06:00"
                    ));
                }
                _ => return Err(UNKNOWN.into()),
            }
        }
        Ok(())
    }

    fn numeric(&mut self, word: &str) -> Result<(), String> {
        let is_compact =
            self.day.is_some() && word.len() >= 6 && word.get(..6).and_then(number).is_some();
        if word.contains(':') || word.ends_with("am") || word.ends_with("pm") || is_compact {
            let end = word.find(|it: char| !it.is_ascii_digit() && !".:".contains(it));
            let (clock, suffix) = word.split_at(end.unwrap_or(word.len()));
            let whole = clock.split('.').next().unwrap_or_default();
            let parts: Vec<&str> = match is_compact && whole.len() == 6 {
                true => vec![&whole[..2], &whole[2..4], &whole[4..]],
                false => whole.split(':').collect(),
            };
            let parts: Option<Vec<i64>> = parts.into_iter().map(number).collect();
            let parts = parts
                .filter(|it| it.len() == 3 || it.len() < 3 && whole == clock)
                .ok_or(UNKNOWN)?;
            set(&mut self.clock, std::array::from_fn(|at| parts.get(at).copied().unwrap_or(0)))?;
            return if suffix.is_empty() { Ok(()) } else { self.word(suffix) };
        }
        let word =
            ["st", "nd", "rd", "th", "."].iter().fold(word, |it, end| it.trim_end_matches(end));
        let parts: Option<Vec<i64>> = word.split(['-', '/', '.']).map(number).collect();
        let (year, month, day) = match parts.ok_or(UNKNOWN)?[..] {
            [all] if word.len() == 8 => (all / 10_000, all / 100 % 100, all % 100),
            [year] if word.len() == 4 => return set(&mut self.year, year),
            [day] if word.len() <= 2 => return set(&mut self.day, day),
            [year @ 1000..=9999, month, day] => (year, month, day),
            [day, month, year @ 1000..=9999] if word.contains('.') || day > 12 || day == month => {
                (year, month, day)
            }
            [month, day @ 13..=31, year @ 1000..=9999] => (year, month, day),
            [one, other, year @ 1000..=9999] => {
                return Err(format!(
                    "is ambiguous: write {year}-{one:02}-{other:02} or {year}-{other:02}-{one:02}"
                ));
            }
            _ => return Err(UNKNOWN.into()),
        };
        set(&mut self.year, year).and(set(&mut self.month, month)).and(set(&mut self.day, day))
    }

    /// The day, counted from 1970.
    fn date(&self, today: i64) -> Result<i64, String> {
        match (self.month, self.day, self.days_ago) {
            (Some(month), Some(day), None) => {
                let year = self.year.unwrap_or(date_of_days(today).0);
                let is_plausible = (1970..10_000).contains(&year) && month <= 12 && day <= 31;
                let days = is_plausible.then(|| days_of_date(year, month, day));
                let days = days.filter(|days| date_of_days(*days) == (year, month, day));
                days.ok_or_else(|| {
                    format!("has no valid date: there is no {year}-{month:02}-{day:02}")
                })
            }
            (None, None, ago) if self.year.is_none() && !self.has_weekday => {
                Ok(today - ago.unwrap_or(0))
            }
            _ => Err(UNKNOWN.into()),
        }
    }

    fn resolve(&self, now: i64, zone: Zone<'_>) -> Result<i64, String> {
        let days = self.date((now + self.offset.unwrap_or_else(|| zone(now))) / DAY)?;
        let Some([hour, minute, second]) = self.clock else {
            return Err("is ambiguous: add a time of day, such as 00:00 or 23:59:59".into());
        };
        let hour = match self.is_pm {
            Some(is_pm) if (1..=12).contains(&hour) => hour % 12 + 12 * i64::from(is_pm),
            Some(_) => 24,
            None => hour,
        };
        if hour > 23 || minute > 59 || second > 59 {
            return Err("has no valid time of day".into());
        }
        let local = days * DAY + hour * 3600 + minute * 60 + second;
        if let Some(offset) = self.offset {
            return Ok(local - offset);
        }
        let mut moments = [local - DAY, local + DAY].map(|near| local - zone(near)).to_vec();
        moments.retain(|moment| moment + zone(*moment) == local);
        moments.dedup();
        match moments[..] {
            [moment] => Ok(moment),
            [one, other] => {
                let [one, other] = [one, other].map(|moment| show(moment.max(0) as u64 * 1000));
                Err(format!("is ambiguous, because the clocks went back: write {one} or {other}"))
            }
            _ => Err("does not exist here, because the clocks went forward".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Central Europe in 2026, at 2026-11-20T15:00:00Z.
    fn moment(text: &str) -> Result<String, String> {
        let change = |month, day| days_of_date(2026, month, day) * DAY + 3600;
        let zone = |at| if (change(3, 29)..change(10, 25)).contains(&at) { 7200 } else { 3600 };
        let now_ms = (days_of_date(2026, 11, 20) * DAY + 15 * 3600) as u64 * 1000;
        parse(text, now_ms, &zone).map(show)
    }

    #[test]
    fn one_moment_can_be_written_in_many_ways() {
        for text in [
            "2026-11-20T13:30:00Z",
            "2026-11-20 14:30",
            "2026-11-20t14:30:00.250+01:00",
            "14:30",
            "2026-11-20 08:30:00 -0500",
            "2026/11/20 13:30 UTC",
            "20.11.2026 14:30",
            "2:30 pm",
            "11/20/2026 2:30PM",
            "Fri Nov 20 13:30:00 UTC 2026",
            "Fri, 20 Nov 2026 13:30:00 GMT",
            "November 20th, 2026 at 14:30",
            "20261120T133000Z",
            "today 14:30",
            "90 minutes ago",
            "1h30m",
            "-90m",
            "1.5 hours ago",
            "1795181400",
            "@1795181400",
            "1795181400999",
            "2026-11-20 14:30:00 +0100 CET",
            "2026-11-20 14:30:00,123",
        ] {
            assert_eq!(moment(text).as_deref(), Ok("2026-11-20T13:30:00Z"), "{text}");
        }
        assert_eq!(moment("yesterday noon").as_deref(), Ok("2026-11-19T11:00:00Z"));
    }

    #[test]
    fn a_time_without_a_zone_is_local() {
        let date = std::process::Command::new("date").arg("+%s|%Y-%m-%d %H:%M:%S").output();
        let text = String::from_utf8(date.expect("date runs").stdout).expect("text");
        let (unix_s, local) = text.split_once('|').expect("two forms");
        let now_ms = unix_s.parse::<u64>().expect("a number") * 1000;
        let parsed = parse(local, now_ms, &local_offset);
        assert!(parsed == Ok(now_ms) || parsed.is_err_and(|why| why.contains(&show(now_ms))));
    }

    #[test]
    fn invalid_ambiguous_and_future_times_are_explained() {
        for (text, cause) in [
            ("03/04/2026 10:00", "2026-03-04 or 2026-04-03"),
            ("2026-10-25 02:30", "2026-10-25T00:30:00Z or 2026-10-25T01:30:00Z"),
            ("2026-03-29 02:30", "does not exist"),
            ("2026-11-20 10:00 CST", "CST may be several zones"),
            ("2026-11-19", "add a time of day"),
            ("2026-02-30 10:00", "no 2026-02-30"),
            ("25:00", "no valid time"),
            ("18:00", "in the future"),
            ("3 months ago", "not understood"),
            ("monday 10:00", "not understood"),
            ("12é456", "not understood"),
        ] {
            assert!(
                moment(text).is_err_and(|why| why.contains(cause)),
                "{text}: {:?}",
                moment(text)
            );
        }
    }
}
