//! Compiles the code on the repository's first page, and in the programmer's guide.

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct FirstPage;

#[cfg(doctest)]
#[doc = include_str!("../../docs/programming.md")]
pub struct ProgrammersGuide;
