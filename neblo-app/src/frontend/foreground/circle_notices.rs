//! Words what a circle needs from its user, for `neblo status` and the node's messages.

use crate::frontend::api::Circle;

pub(crate) const WRITE_RECOVERY_TEXT: &str = "if you lose this computer, only your recovery text makes another one the founder; write it down: neblo recover --print";

pub(crate) const OPEN_NETWORK: &str = "this is an open network: anybody who finds one of its nodes can join without a code, and fetch all that is listed\n  next: for a circle of invited friends, run `neblo new NAME`";

/// Words that no friend has heard of the end of so many codes.
pub(crate) fn describe_untold(codes: usize) -> Option<String> {
    let codes = match codes {
        0 => return None,
        1 => "a code".to_owned(),
        more => format!("{more} codes"),
    };
    Some(format!("you have ended {codes}, but your friends learn of it only once one of them meets this computer"))
}

/// Lists warnings, each with its label in the status.
pub(crate) fn list_warnings(circle: &Circle) -> Vec<(&'static str, String)> {
    let moved =
        "your address has changed, and your friends know only the old one; send them the message from `neblo address`";
    let codes = match circle.overused_codes {
        1 => "one of your codes was".to_owned(),
        more => format!("{more} of your codes were"),
    };
    let overused = format!("{codes} used a second time, or by more than you invited; `neblo remove` shows which");
    let full = format!(
        "the circle is full, so no further computer gets in; {} room for up to 150 with `subgroup_size = 150` in neblo.toml, and a restart",
        if circle.is_founder { "make" } else { "its founder can make" }
    );
    let all = [
        (circle.has_moved, "address", moved.to_owned()),
        (circle.overused_codes > 0, "codes", overused),
        (circle.is_full, "full", full),
    ];
    all.into_iter().filter(|(is_due, ..)| *is_due).map(|(_, label, text)| (label, text)).collect()
}

/// Writes the lines of the status. `is_alone` says that its first line has named a new address already.
pub(crate) fn write_status_lines(circle: &Circle, is_alone: bool) -> String {
    let warnings = list_warnings(circle).into_iter().filter(|(label, _)| !is_alone || *label != "address");
    let recovery = circle.needs_recovery_text.then(|| ("recovery", WRITE_RECOVERY_TEXT.to_owned()));
    let untold = describe_untold(circle.untold_codes).map(|text| ("codes", text));
    warnings.chain(untold).chain(recovery).map(|(label, text)| format!("\n{label:<12}{text}")).collect()
}
