//! Lists of limited length.

use std::ops::Deref;

use derive_where::derive_where;

use super::{Reader, Wire, WireError, Writer, get_array, put_array};

/// At most `MAX` values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[derive_where(Default)]
pub struct List<T, const MAX: usize>(Vec<T>);

impl<T, const MAX: usize> List<T, MAX> {
    /// Wraps the values. Returns `None` if there are more than `MAX`.
    pub fn new(values: Vec<T>) -> Option<Self> {
        (values.len() <= MAX).then_some(Self(values))
    }
    /// Wraps the first `MAX` values.
    pub fn chop(mut values: Vec<T>) -> Self {
        values.truncate(MAX);
        Self(values)
    }
    /// Returns the values.
    pub fn into_inner(self) -> Vec<T> {
        self.0
    }
}

impl<T, const MAX: usize> Deref for List<T, MAX> {
    type Target = Vec<T>;
    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T: Wire, const MAX: usize> Wire for List<T, MAX> {
    fn put(&self, writer: &mut Writer) {
        put_array(writer, self.0.len());
        for value in &self.0 {
            value.put(writer);
        }
    }
    fn get(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let len = get_array(reader, MAX, "list")?;
        let mut values = Vec::new();
        for _ in 0..len {
            values.push(T::get(reader)?);
        }
        Ok(Self(values))
    }
    fn is_absent(&self) -> bool {
        self.0.is_empty()
    }
    fn absent() -> Option<Self> {
        Some(Self(Vec::new()))
    }
}
