//! Shows from the outside that a setting or an argument which protects somebody reaches its call.

mod gossip;
mod host;
mod pauses;
mod servers;

use neblo_testing::Member;

use super::*;
