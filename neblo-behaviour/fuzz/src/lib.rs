//! Fuzzes parsers with random bytes and damaged samples, and keeps the [`Tally`] of seeded checkers.

#[cfg(fuzzing_libfuzzer)]
mod guided;
mod tally;

use std::time::{Duration, Instant};

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};

pub use self::tally::Tally;

/// Inputs of a quick run, for each parser.
const QUICK: u64 = 4_000;
/// Longest random input, in bytes.
const LONGEST_RANDOM: usize = 300;
/// Longest input, in bytes.
const LONGEST: usize = 64 * 1024;

/// Writes two tests that call a function with a quick and a long [`Run`].
#[macro_export]
macro_rules! fuzz_tests {
    ($fuzz:ident) => {
        #[test]
        fn fuzz_quickly() {
            $fuzz($crate::Run::Quick);
        }

        #[test]
        #[ignore = "takes NEBLO_FUZZ_SECONDS"]
        fn fuzz_for_long() {
            $fuzz($crate::Run::long());
        }
    };
}

/// How long to fuzz each parser.
#[derive(Clone, Copy, Debug)]
pub enum Run {
    /// The same few thousand inputs each time.
    Quick,
    /// New inputs for this time.
    Long(Duration),
}

impl Run {
    /// Returns a run of `NEBLO_FUZZ_SECONDS` for each parser, or of ten seconds.
    pub fn long() -> Self {
        let seconds = std::env::var("NEBLO_FUZZ_SECONDS").ok().and_then(|seconds| seconds.parse().ok());
        Self::Long(Duration::from_secs(seconds.unwrap_or(10)))
    }

    /// Passes valid samples to `check`, and then damaged samples and random bytes.
    ///
    /// `check` returns whether the parser accepts the input, and panics if the parser is wrong.
    pub fn fuzz(self, parser: &str, samples: &[Vec<u8>], check: impl Fn(&[u8]) -> bool) {
        for sample in samples {
            let _shown = Shown(sample);
            assert!(check(sample), "{parser}: a valid sample is refused");
        }
        #[cfg(fuzzing_libfuzzer)]
        guided::fuzz_if_chosen(parser, samples, check);
        #[cfg(not(fuzzing_libfuzzer))]
        self.repeat(parser, |inputs| {
            let input = inputs.draw(samples);
            let _shown = Shown(&input);
            check(&input)
        });
    }

    /// Does the same for a parser of text.
    pub fn fuzz_text(self, parser: &str, samples: &[String], check: impl Fn(&str) -> bool) {
        let samples: Vec<Vec<u8>> = samples.iter().map(|sample| sample.clone().into_bytes()).collect();
        self.fuzz(parser, &samples, |input| check(&String::from_utf8_lossy(input)));
    }

    /// Calls `check` until the run ends. `check` draws its own input, and returns whether the parser accepts it.
    pub fn repeat(self, parser: &str, mut check: impl FnMut(&mut Inputs) -> bool) {
        let seed = match self {
            Self::Quick => 1,
            Self::Long(_) => rand::random(),
        };
        let mut inputs = Inputs(Xoshiro256PlusPlus::seed_from_u64(seed));
        let (began, mut taken, mut accepted) = (Instant::now(), 0u64, 0u64);
        let goes_on = |taken: u64| match self {
            Self::Quick => taken < QUICK,
            Self::Long(time) => began.elapsed() < time,
        };
        while goes_on(taken) {
            accepted += u64::from(check(&mut inputs));
            taken += 1;
        }
        println!("{parser}: {taken} inputs, {accepted} of them accepted");
    }
}

/// Prints an input if its check panics.
struct Shown<'a>(&'a [u8]);

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the input: b\"{}\"", self.0.escape_ascii());
        }
    }
}

/// Draws inputs for parsers.
#[derive(Debug)]
pub struct Inputs(Xoshiro256PlusPlus);

impl Inputs {
    /// Draws a number below `bound`, or 0 for a bound of 0.
    pub fn below(&mut self, bound: usize) -> usize {
        match bound as u64 {
            0 => 0,
            bound => (self.0.next_u64() % bound) as usize,
        }
    }

    /// Draws a damaged sample or, now and then, random bytes.
    pub fn draw(&mut self, samples: &[Vec<u8>]) -> Vec<u8> {
        if samples.is_empty() || self.below(8) == 0 {
            return self.random();
        }
        let mut input = samples[self.below(samples.len())].clone();
        for _ in 0..=self.below(4) {
            let other = &samples[self.below(samples.len())];
            self.damage(&mut input, other);
            input.truncate(LONGEST);
        }
        input
    }

    fn random(&mut self) -> Vec<u8> {
        let mut bytes = vec![0; self.below(LONGEST_RANDOM + 1)];
        self.0.fill_bytes(&mut bytes);
        if self.below(2) == 0 {
            // Parsers of text get further with printable characters.
            bytes.iter_mut().for_each(|byte| *byte = b' ' + *byte % 95);
        }
        bytes
    }

    fn damage(&mut self, input: &mut Vec<u8>, other: &[u8]) {
        let from = self.below(input.len() + 1);
        let to = from + self.below(input.len() - from + 1);
        match self.below(8) {
            // Flip a bit.
            0 | 1 => input.iter_mut().skip(from).take(1).for_each(|byte| *byte ^= 1 << self.below(8)),
            // Change a length by one, or to the largest one.
            2 => {
                let by = if self.below(2) == 0 { 1 } else { u8::MAX };
                input.iter_mut().skip(from).take(1).for_each(|byte| *byte = byte.wrapping_add(by));
            }
            3 => input[from..to].iter_mut().take(8).for_each(|byte| *byte = u8::MAX),
            // Cut off the end, or cut out a part.
            4 => input.truncate(from),
            5 => drop(input.drain(from..to)),
            // Repeat a part.
            6 => {
                let part = input[from..to].repeat(1 + self.below(8));
                input.splice(to..to, part);
            }
            // Continue with the end of another sample.
            _ => {
                input.truncate(from);
                input.extend_from_slice(&other[self.below(other.len() + 1)..]);
            }
        }
    }
}
