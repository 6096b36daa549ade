//! The changes of a series. A delta is a sequence of steps, each of which begins with its code.
//!
//! All steps but [`Step::Replace`] mean the same for every copy of a series, wherever that keeps
//! its samples. They need the blocks that they change in the root, where `Replace` brings them.

use ferric_engine::Malformed;

use super::part::Part;
use super::rule::{Bucket, Downsampling, MAX_RULES, Rule};
use super::settings::{Labels, Settings};
use super::{Sample, Series, Span};
use crate::page::{put_word, read_word};
use crate::wire::{Reader, put_bytes, put_number};

const INSERT: u8 = 1;
const RAISE: u8 = 2;
const LOWER: u8 = 3;
const OVERWRITE: u8 = 4;
const DELETE: u8 = 5;
const PURGE: u8 = 6;
const REPLACE: u8 = 7;
const DEFINE: u8 = 8;
const SET_SOURCE: u8 = 9;
const ADD_RULE: u8 = 10;
const REMOVE_RULE: u8 = 11;
const REDIRECT_RULE: u8 = 12;
const SET_BUCKET: u8 = 13;

/// How a sample relates to the one that the series has for its time. A Redis replica needs that
/// for a command which the series's own policy cannot refuse or ignore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// There is none.
    New,
    /// Its value is higher, or the same.
    Higher,
    /// Its value is lower.
    Lower,
    /// The values have no order. Or a rule has derived it, which a replica may have done too.
    Unknown,
}

/// One change.
#[derive(Debug)]
pub enum Step<'d> {
    /// Adds or replaces a sample. If it is newer than all others, the rules' open buckets get it.
    Put(Sample, Relation),
    /// Removes samples.
    Delete(Span),
    /// Removes expired samples, so that they cannot return.
    Purge(Span),
    /// Keeps the samples of a span in other parts.
    Replace {
        /// It precedes the newest sample.
        span: Span,
        /// The family of the pages.
        family: u64,
        /// The encoded parts.
        parts: &'d [u8],
    },
    /// Replaces the settings and labels.
    Define(Settings, Labels),
    /// Names the series from which a rule derives this one, or none.
    SetSource(Option<&'d [u8]>),
    /// Adds a rule for this destination.
    AddRule(&'d [u8], Downsampling),
    /// Removes the rule for this destination.
    RemoveRule(&'d [u8]),
    /// The destination of the rule at this index has a new name. Replicas need what it computes.
    RedirectRule(usize, &'d [u8], Downsampling),
    /// Replaces the open bucket of the rule at this index.
    SetBucket(usize, Option<Bucket>),
}

impl<'d> Step<'d> {
    /// Appends it to a delta.
    #[inline]
    pub fn put(&self, out: &mut Vec<u8>) {
        out.push(self.code());
        match self {
            Step::Put(sample, _) => sample.put(out),
            Step::Delete(span) | Step::Purge(span) => span.put(out),
            Step::Replace { span, family, parts } => {
                span.put(out);
                put_word(out, *family);
                put_bytes(out, parts);
            }
            Step::Define(settings, labels) => {
                settings.put(out);
                put_bytes(out, labels.as_bytes());
            }
            Step::SetSource(name) => put_optional_name(out, *name),
            Step::AddRule(name, downsampling) => {
                put_bytes(out, name);
                downsampling.put(out);
            }
            Step::RemoveRule(name) => put_bytes(out, name),
            Step::RedirectRule(at, name, downsampling) => {
                put_number(out, *at as u64);
                put_bytes(out, name);
                downsampling.put(out);
            }
            Step::SetBucket(at, bucket) => {
                put_number(out, *at as u64);
                Bucket::put(bucket.as_ref(), out);
            }
        }
    }

    #[inline]
    fn code(&self) -> u8 {
        match self {
            Step::Put(_, Relation::New) => INSERT,
            Step::Put(_, Relation::Higher) => RAISE,
            Step::Put(_, Relation::Lower) => LOWER,
            Step::Put(_, Relation::Unknown) => OVERWRITE,
            Step::Delete(_) => DELETE,
            Step::Purge(_) => PURGE,
            Step::Replace { .. } => REPLACE,
            Step::Define(..) => DEFINE,
            Step::SetSource(_) => SET_SOURCE,
            Step::AddRule(..) => ADD_RULE,
            Step::RemoveRule(_) => REMOVE_RULE,
            Step::RedirectRule(..) => REDIRECT_RULE,
            Step::SetBucket(..) => SET_BUCKET,
        }
    }

    /// The next step of a delta.
    ///
    /// # Errors
    /// The bytes are not a step.
    #[inline]
    pub fn read(input: &mut Reader<'d>) -> Result<Step<'d>, Malformed> {
        Ok(match input.byte()? {
            INSERT => Step::Put(Sample::read(input)?, Relation::New),
            RAISE => Step::Put(Sample::read(input)?, Relation::Higher),
            LOWER => Step::Put(Sample::read(input)?, Relation::Lower),
            OVERWRITE => Step::Put(Sample::read(input)?, Relation::Unknown),
            DELETE => Step::Delete(Span::read(input)?),
            PURGE => Step::Purge(Span::read(input)?),
            REPLACE => Step::Replace {
                span: Span::read(input)?,
                family: read_word(input)?,
                parts: input.bytes()?,
            },
            DEFINE => Step::Define(Settings::read(input)?, Labels::of_bytes(input.bytes()?)?),
            SET_SOURCE => Step::SetSource(read_optional_name(input)?),
            ADD_RULE => Step::AddRule(input.bytes()?, Downsampling::read(input)?),
            REMOVE_RULE => Step::RemoveRule(input.bytes()?),
            REDIRECT_RULE => {
                Step::RedirectRule(input.size()?, input.bytes()?, Downsampling::read(input)?)
            }
            SET_BUCKET => Step::SetBucket(input.size()?, Bucket::read(input)?),
            _ => return Err(Malformed),
        })
    }
}

pub(super) fn put_optional_name(out: &mut Vec<u8>, name: Option<&[u8]>) {
    out.push(name.is_some().into());
    name.iter().for_each(|name| put_bytes(out, name));
}

pub(super) fn read_optional_name<'d>(
    input: &mut Reader<'d>,
) -> Result<Option<&'d [u8]>, Malformed> {
    (input.byte()? != 0).then(|| input.bytes()).transpose()
}

/// The delta of a [`Step::Replace`] with these parts.
pub(super) fn replacement(span: Span, family: u64, parts: &[Part]) -> Vec<u8> {
    let mut encoded = Vec::new();
    parts.iter().for_each(|part| part.put(&mut encoded));
    let mut delta = Vec::new();
    Step::Replace { span, family, parts: &encoded }.put(&mut delta);
    delta
}

/// Decodes a sequence of parts.
pub(super) fn read_parts(bytes: &[u8]) -> Result<Vec<Part>, Malformed> {
    let mut parts = Vec::new();
    Reader::read_all(bytes, |input| Part::read(input).map(|part| parts.push(part)))?;
    Ok(parts)
}

impl Series {
    /// Makes a change.
    ///
    /// # Errors
    /// The step does not fit this series, which may then be partly changed.
    #[inline]
    pub fn take_step(&mut self, step: Step<'_>) -> Result<(), Malformed> {
        match step {
            Step::Put(sample, _) => {
                if self.precedes(sample.time_ms) {
                    self.rules.iter_mut().for_each(|rule| rule.add(sample));
                } else {
                    self.rules.iter_mut().for_each(|rule| rule.replace(sample));
                }
                self.samples.put(sample)?;
            }
            Step::Delete(span) | Step::Purge(span) => self.samples.delete(span)?,
            Step::Replace { span, family, parts } => {
                if ![0, family].contains(&self.samples.family) {
                    return Err(Malformed);
                }
                self.samples.family = family;
                self.samples.replace(span, read_parts(parts)?)?;
            }
            Step::Define(settings, labels) => (self.settings, self.labels) = (settings, labels),
            Step::SetSource(name) => self.source = name.map(Into::into),
            Step::AddRule(name, downsampling) => {
                self.add_rule(Rule { destination: name.into(), downsampling, open: None })?;
            }
            Step::RemoveRule(name) => self.rules.retain(|rule| *rule.destination != *name),
            Step::RedirectRule(at, name, _) => {
                self.rules.get_mut(at).ok_or(Malformed)?.destination = name.into();
            }
            Step::SetBucket(at, bucket) => self.rules.get_mut(at).ok_or(Malformed)?.open = bucket,
        }
        if self.settings.retention_ms != 0 {
            self.samples.drop_parts_before(self.retained().from_ms);
        }
        Ok(())
    }

    /// Adds a rule together with its open bucket.
    ///
    /// # Errors
    /// The series has a rule for that destination, or too many.
    pub fn add_rule(&mut self, rule: Rule) -> Result<(), Malformed> {
        if self.rules.len() == MAX_RULES || self.rule_for(&rule.destination).is_some() {
            return Err(Malformed);
        }
        self.rules.reserve_exact(1);
        self.rules.push(rule);
        Ok(())
    }
}
