//! Signatures, which name the ways in which a run can fail, and the patterns that select them.
//!
//! ```text
//! sut/halt#invalid-page
//! |   |    |
//! |   kind location
//! check
//! ```
//!
//! This is the only module that knows that syntax.

mod wording;

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::check_id::{CheckCategory, CheckId};

pub use wording::{LINE_SEPARATOR, Wording, abridge};

/// The name of a failure, such as `linearizable/stale-read`. It dereferences to that text.
///
/// ```
/// use squall_trace::{CheckId, Signature};
///
/// let signature: Signature = "sut/halt#invalid-page".parse()?;
/// assert_eq!(signature.check(), Some(CheckId::Sut));
/// assert_eq!(signature.kind(), "halt");
/// # Ok::<(), squall_trace::InvalidSignature>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Signature(String);

squall_system::named! {
    /// An earlier event that makes many servers fail in one way or another.
    ///
    /// Such failures are common, and would hide rarer ones with the same signature. A violation therefore
    /// lists its circumstances, and a known failure can require one. A circumstance is not a proven cause.
    #[derive(Hash, Serialize, Deserialize, schemars::JsonSchema)]
    #[serde(rename_all = "kebab-case")]
    pub enum Circumstance {
        /// A node's first start was interrupted.
        FirstStart = "first-start",
        /// A process has read a damaged file.
        Damage = "damage",
        /// A process has received a disk error.
        DiskError = "disk-error",
    }
}

/// The error for text that is not a [`Signature`] or a [`SignaturePattern`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid failure signature `{0}`")]
pub struct InvalidSignature(String);

impl Signature {
    /// Creates a signature from the names of a check and of one of its kinds of violation.
    #[must_use]
    pub fn new(check: &str, kind: &str) -> Signature {
        Signature(format!("{check}/{kind}"))
    }

    /// Creates the signature of a violation of the `sut` check, such as `sut/halt#bad-page`. The
    /// `location` may be empty.
    #[must_use]
    pub fn of_sut(kind: &str, location: &str) -> Signature {
        let mut signature = Signature::new(CheckId::Sut.name(), kind);
        signature.push_location(location);
        signature
    }

    /// Appends a location, unless it is empty.
    pub(crate) fn push_location(&mut self, location: &str) {
        if !location.is_empty() {
            self.0.extend(["#", location]);
        }
    }

    /// Returns the check that failed, or `None` if this version of Squall doesn't have it.
    #[must_use]
    pub fn check(&self) -> Option<CheckId> {
        CheckId::named(self.check_name())
    }

    /// Returns the name of the check that failed.
    #[must_use]
    pub fn check_name(&self) -> &str {
        split_check(&self.0).0
    }

    /// Returns the category of the check that failed, or `None` if the check is unknown.
    #[must_use]
    pub fn category(&self) -> Option<CheckCategory> {
        self.check().map(CheckId::category)
    }

    /// Returns `true` if the signature is only a [symptom](SignaturePattern::has_symptom).
    #[must_use]
    pub fn is_symptom(&self) -> bool {
        SignaturePattern::from(self.clone()).has_symptom()
    }

    /// Returns the wording of a violation's `message`, if different failures can share this
    /// signature and only differ in that text.
    ///
    /// That is so if the message quotes the system under test, or a scenario's assertion that has no
    /// name. Any other message is Squall's own account of one kind of violation.
    #[must_use]
    pub fn wording(&self, message: &str) -> Option<Wording> {
        let has_location = self.0.contains('#');
        let is_quotation = match self.check()? {
            CheckId::Sut => true,
            CheckId::Liveness => has_location,
            CheckId::Assertion => !has_location,
            _ => false,
        };
        is_quotation.then(|| Wording::of(message))
    }

    /// Returns the kind of violation, such as `halt`.
    #[must_use]
    pub fn kind(&self) -> &str {
        strip_details(self.detailed_kind())
    }

    /// Returns the kind of violation with its location, such as `halt#corrupt`.
    #[must_use]
    pub fn detailed_kind(&self) -> &str {
        split_check(&self.0).1
    }

    /// Formats the signature with the circumstances of a failure, as in `sut/halt (damage)`.
    #[must_use]
    pub fn label(&self, circumstances: &[Circumstance]) -> String {
        if circumstances.is_empty() {
            return self.0.clone();
        }
        let names: Vec<&str> = circumstances.iter().copied().map(Circumstance::name).collect();
        format!("{self} ({})", names.join(", "))
    }

    /// Returns the signature without its location.
    #[must_use]
    pub fn without_details(&self) -> Signature {
        Signature(strip_details(&self.0).to_owned())
    }

    /// Returns the pattern of the signatures that count as the same failure as this one; see
    /// [`SignaturePattern::same_failure`].
    #[must_use]
    pub fn same_failure(&self) -> SignaturePattern {
        SignaturePattern::from(self.clone()).same_failure()
    }
}

impl TryFrom<String> for Signature {
    type Error = InvalidSignature;

    fn try_from(text: String) -> Result<Signature, InvalidSignature> {
        match strip_details(&text).split_once('/') {
            Some((check, kind)) if is_word(check) && is_word(kind) => Ok(Signature(text)),
            _ => Err(InvalidSignature(text)),
        }
    }
}

/// A set of signatures. `|` separates several checks, and after the `/`, each `*` stands for any
/// text.
///
/// ```
/// use squall_trace::SignaturePattern;
///
/// let pattern: SignaturePattern = "sut|liveness/*page*".parse()?;
/// assert!(pattern.matches(&"sut/halt#bad-page-7".parse()?));
/// assert!(!pattern.matches(&"sut/halt#bad-checksum".parse()?));
/// # Ok::<(), squall_trace::InvalidSignature>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SignaturePattern(String);

impl SignaturePattern {
    /// Returns the pattern of every signature of the given checks.
    pub fn any_of(checks: impl IntoIterator<Item = CheckId>) -> SignaturePattern {
        let names: Vec<&str> = checks.into_iter().map(CheckId::name).collect();
        SignaturePattern(format!("{}/*", names.join("|")))
    }

    /// Returns `true` if the whole of `signature` matches.
    #[must_use]
    pub fn matches(&self, signature: &Signature) -> bool {
        self.check_names().any(|check| check == signature.check_name())
            && matches_wildcards(split_check(&self.0).1, signature.detailed_kind())
    }

    /// Widens the pattern to every signature that counts as the same failure.
    ///
    /// All anomalies of linearizability and durability are one failure. A lost write can show as a
    /// stale read, a lost update or a missing entry, depending only on which operation comes next.
    #[must_use]
    pub fn same_failure(&self) -> SignaturePattern {
        let checks = CheckId::ALL.into_iter();
        let anomalies =
            Self::any_of(checks.filter(|id| id.category() == CheckCategory::DataSafety));
        if anomalies.covers(self) { anomalies } else { self.clone() }
    }

    /// Widens the pattern of a panic to every line of its file. Returns `None` for other patterns.
    #[must_use]
    pub fn panic_on_any_line(&self) -> Option<SignaturePattern> {
        let (file, _line) = self.0.strip_prefix("sut/panic#")?.rsplit_once(':')?;
        Some(SignaturePattern(format!("sut/panic#{file}:*")))
    }

    /// Returns the checks that the pattern names, except unknown ones.
    pub fn checks(&self) -> impl Iterator<Item = CheckId> {
        self.check_names().filter_map(CheckId::named)
    }

    /// Returns `true` if the pattern matches a signature that says nothing about its cause, such as
    /// `liveness/no-leader`. One that quotes a program's message, as `liveness/not-ready#bad-page`
    /// does, is more than a symptom. The table in `convergence/diverged#users` is no such message.
    #[must_use]
    pub fn has_symptom(&self) -> bool {
        let has_message = self.location().is_some_and(|location| location.contains(|c| c != '*'));
        let mut categories = self.checks().map(CheckId::category);
        categories.any(|category| category.is_wrong_data() || category.is_symptom() && !has_message)
    }

    /// Returns `true` if the pattern only matches the divergence of one table or field.
    #[must_use]
    pub fn names_table(&self) -> bool {
        self.0.strip_prefix("convergence/diverged#").is_some_and(|table| !table.contains('*'))
    }

    /// Returns the part of the pattern after its `#`, if it has one.
    #[must_use]
    pub fn location(&self) -> Option<&str> {
        self.0.split_once('#').map(|(_, location)| location)
    }

    fn check_names(&self) -> impl Iterator<Item = &str> {
        split_check(&self.0).0.split('|')
    }

    /// Returns the part of the pattern that selects the kind of violation, such as `halt` or `*`.
    #[must_use]
    pub fn kind(&self) -> &str {
        strip_details(split_check(&self.0).1)
    }

    /// Returns `true` if the pattern matches every signature that `other` does. If `other` has a `*`,
    /// this pattern needs one there too.
    #[must_use]
    pub fn covers(&self, other: &SignaturePattern) -> bool {
        let kind = split_check(&other.0).1;
        other.check_names().all(|check| self.matches(&Signature::new(check, kind)))
    }

    /// Returns `true` if, for each of its checks, the pattern can match one of the `declared`
    /// signatures with some location.
    #[must_use]
    pub fn is_satisfiable(&self, declared: &[Signature]) -> bool {
        // After a `*`, the pattern may be about a location, which could be any text.
        let kind = self.kind();
        let kind = kind.split_inclusive('*').next().unwrap_or(kind);
        self.check_names().all(|check| {
            let mut candidates = declared.iter().filter(|other| other.check_name() == check);
            candidates.any(|candidate| matches_wildcards(kind, candidate.kind()))
        })
    }
}

impl From<Signature> for SignaturePattern {
    fn from(signature: Signature) -> SignaturePattern {
        SignaturePattern(signature.0)
    }
}

impl TryFrom<String> for SignaturePattern {
    type Error = InvalidSignature;

    fn try_from(text: String) -> Result<SignaturePattern, InvalidSignature> {
        match strip_details(&text).split_once('/') {
            Some((checks, kind))
                if checks.split('|').all(is_word) && is_word(&kind.replace('*', "-")) =>
            {
                Ok(SignaturePattern(text))
            }
            _ => Err(InvalidSignature(text)),
        }
    }
}

/// Implements the traits that parse, print and compare a type as text.
macro_rules! text_traits {
    ($($Type:ident),*) => {$(
        impl FromStr for $Type {
            type Err = InvalidSignature;

            fn from_str(text: &str) -> Result<Self, InvalidSignature> {
                text.to_owned().try_into()
            }
        }

        impl Deref for $Type {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl PartialEq<&str> for $Type {
            fn eq(&self, text: &&str) -> bool {
                self.0 == *text
            }
        }

        impl fmt::Display for $Type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $Type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    )*};
}

text_traits!(Signature, SignaturePattern);

fn split_check(text: &str) -> (&str, &str) {
    text.split_once('/').expect("signatures and patterns start with a check")
}

fn strip_details(text: &str) -> &str {
    text.split('#').next().unwrap_or(text)
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Returns `true` if `text` matches `pattern`, in which each `*` stands for any text.
fn matches_wildcards(pattern: &str, text: &str) -> bool {
    let Some((prefix, others)) = pattern.split_once('*') else { return pattern == text };
    let (middle, suffix) = others.rsplit_once('*').unwrap_or(("", others));

    let inner = text.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    let Some(inner) = inner else { return false };
    middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn divergence_of_a_named_table_is_still_a_symptom() {
        let is_symptom = |text: &str| text.parse::<Signature>().unwrap().is_symptom();
        assert!(is_symptom("convergence/diverged#users"));
        assert!(!is_symptom("liveness/not-ready#bad-page"));
    }

    #[test]
    fn only_anomalies_of_data_count_as_the_same_failure() {
        for (first, second, expected) in [
            ("linearizable/stale-read", "durability/acked-write-lost", true),
            ("linearizable/stale-read", "convergence/diverged", false),
            ("liveness/no-leader", "liveness/no-commit", false),
            ("sut/halt", "sut/halt#bad-page", false),
            ("sut/panic#src/a|b.rs:1", "sut/panic#src/a|b.rs:1", true),
        ] {
            let pattern = first.parse::<Signature>().unwrap().same_failure();
            assert_eq!(pattern.matches(&second.parse().unwrap()), expected, "{first}, {second}");
            assert_eq!(pattern.parse(), Ok(pattern));
        }
    }

    #[test]
    fn malformed_text_is_rejected() {
        for text in ["", "sut", "/halt", "sut/", "sut#a/b", "*/halt", "sut|/halt", "sut/a b"] {
            assert!(text.parse::<Signature>().is_err(), "{text}");
            assert!(text.parse::<SignaturePattern>().is_err(), "{text}");
        }
    }
}
