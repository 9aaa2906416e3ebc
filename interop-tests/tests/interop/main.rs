//! Tests NEBLO as others see it: the bytes of its frames, its written protocol, and its behaviour towards other libp2p nodes.

mod documented;
mod examples;
mod frameless;
mod fuzz;
mod golden;
mod named_tests;
mod samples;
mod stock;
