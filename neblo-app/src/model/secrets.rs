//! Keeps codes and links with a password out of `Debug`, because programs write that to their logs.

use std::fmt;

use super::{
    AddressMessage, AddressRequest, CodeRequest, ConnectRequest, Exposed, Invitation, KeptConnection, ListedExposure,
    UnexposeRequest,
};

/// Implements `Debug` with only the listed fields.
macro_rules! print_only {
    ($($name:ident { $($field:ident),* })*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name))$(.field(stringify!($field), &self.$field))*.finish_non_exhaustive()
            }
        }
    )*};
}

print_only! {
    AddressMessage { addresses }
    AddressRequest {}
    CodeRequest {}
    ConnectRequest { at, allow_weak, once }
    Exposed { to, offered, reason, connections, warning }
    Invitation { network, join_cost, path_policy, subgroup_size, reach, peers }
    KeptConnection { at, problem }
    ListedExposure { exposed, pause, allows_weak }
    UnexposeRequest {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_with_a_password_is_not_printed() {
        let link = "neblo-connect:password".to_owned();
        let request = ConnectRequest {
            link: link.clone(),
            at: "9090".into(),
            allow_weak: false,
            once: false,
            pause: None,
            user: None,
        };
        let printed = format!("{request:?} {:?}", UnexposeRequest { link });
        assert!(printed.contains("9090") && !printed.contains("password"), "{printed}");
    }
}
