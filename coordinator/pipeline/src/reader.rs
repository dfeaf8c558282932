//! Renders and checks the values of a file, and reports errors with their places.

use std::str::FromStr;

use indexmap::IndexMap;

use crate::deferred::Template;
use crate::diagnostic::Diagnostic;
use crate::limits::{self, Check};
use crate::matrix::Values;
use crate::syntax::scalars::{DurationText, Scalar, SizeText, Templated};
use crate::syntax::tree::Node;
use crate::units;

/// What a [feature](crate::features) needs in order to render and check its values. The resolver, which is in a higher
/// layer, implements this trait. A method returns `None` only after an error was reported.
pub(crate) trait Reader {
    /// Renders a template string. All values that it uses must be known when the run is submitted.
    fn render(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<String>;

    /// Renders a template string that can use a data set row's fields. All other values that it uses must be known when
    /// the run is submitted.
    fn by_row(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template>;

    /// If `result` is an error, reports it at the location of `place`.
    fn check<T>(&mut self, result: Result<T, String>, place: Option<&Node>) -> Option<T>;

    fn report(&mut self, error: Diagnostic);

    /// Returns the entries of the list under `key`. Reports an error if there are too many.
    fn list<'n>(&mut self, key: &str, place: Option<&'n Node>) -> Option<&'n [Node]> {
        let items = place.map_or_default(Node::items);
        self.check(limits::count(key, items.len()), place).map(|()| items)
    }

    /// Renders and checks a value that may be missing.
    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    fn optional(
        &mut self,
        text: Option<&String>,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(&str) -> Check,
    ) -> Option<Option<String>> {
        text.map_or(Some(None), |text| self.checked(text, place, values, check).map(Some))
    }

    /// Renders and checks a value.
    fn checked(
        &mut self,
        text: &str,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(&str) -> Check,
    ) -> Option<String> {
        let text = self.render(text, place, values)?;
        self.check(check(&text), place).map(|()| text)
    }

    /// Renders the value of `key` and parses it as an integer.
    fn whole<T: FromStr>(&mut self, key: &str, text: &str, place: Option<&Node>, values: &Values) -> Option<T> {
        let text = self.render(text, place, values)?;
        self.check(units::whole(key, &text), place)
    }

    fn words(&mut self, words: &[Scalar], place: Option<&Node>, values: &Values) -> Option<Vec<String>> {
        let places = place.map_or_default(Node::items);
        all(words.iter().zip(places).map(|(word, place)| self.render(&word.0, Some(place), values)))
    }

    /// Renders variables that must be known at submission.
    fn variables(
        &mut self,
        written: &IndexMap<String, Scalar>,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<IndexMap<String, String>> {
        let variables = written.iter().map(|(name, value)| {
            let check = |value: &str| limits::env_name(name).and_then(|()| limits::env_value(name, value));
            Some((name.clone(), self.checked(&value.0, place?.get(name), values, check)?))
        });
        all(variables).map(IndexMap::from_iter)
    }

    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    fn size(
        &mut self,
        text: Option<&Templated<SizeText>>,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(u64) -> Check,
    ) -> Option<Option<u64>> {
        let Some(text) = text else { return Some(None) };
        let text = self.render(&text.text, place, values)?;
        let bytes = units::size_bytes(&text).and_then(|bytes| check(bytes).map(|()| bytes));
        self.check(bytes, place).map(Some)
    }

    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    fn duration(
        &mut self,
        text: Option<&Templated<DurationText>>,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(u64) -> Result<(), String>,
    ) -> Option<Option<u64>> {
        let Some(text) = text else { return Some(None) };
        let text = self.render(&text.text, place, values)?;
        let ms = units::duration_ms(&text).and_then(|ms| check(ms).map(|()| ms));
        self.check(ms, place).map(Some)
    }
}

/// Collects the results, or returns `None` if any of them is `None`. Unlike `collect`, it consumes the whole iterator,
/// so that the user sees every error.
pub(crate) fn all<T>(results: impl Iterator<Item = Option<T>>) -> Option<Vec<T>> {
    results.collect::<Vec<_>>().into_iter().collect()
}
