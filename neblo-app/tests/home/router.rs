//! Kinds of home routers, with the packet filter for each.

use std::fmt;

/// How a host reaches the internet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// It has a public address.
    Open,
    /// Its router uses one UDP port for all remotes, and any remote may send there. TCP works as with `Port`.
    Cone,
    /// Its router uses one port for all remotes, and only contacted remotes may answer.
    Port,
    /// Its router uses another random port for each remote, and only that remote may answer.
    Symmetric,
    /// Its router works like `Port` but drops all UDP except DNS.
    UdpBlocked,
}

impl Kind {
    /// All kinds with a router.
    pub(crate) const HOMES: [Self; 4] = [Self::Cone, Self::Port, Self::Symmetric, Self::UdpBlocked];

    /// The `nft` tables of the router.
    ///
    /// It silently drops unrequested packets, as most routers do. An answer would end a hole punch.
    /// `miniupnpd` enters forwarded ports in the table `asked`. Over IPv6, nothing else comes in.
    pub(super) fn rules(self) -> String {
        let [mut learn, mut find, mut how, mut block] = [""; 4];
        match self {
            Self::Cone => {
                learn = r#"oifname "wan" meta l4proto udp update @full { udp sport : ip saddr };"#;
                find = r#"iifname "wan" meta l4proto udp dnat to udp dport map @full;"#;
            }
            Self::Symmetric => how = "fully-random",
            Self::UdpBlocked => block = "meta l4proto udp ct original proto-dst != 53 drop",
            Self::Open | Self::Port => {}
        }
        format!(
            r#"
table ip nat {{
  map full {{ type inet_service : ipv4_addr; size 65535; flags dynamic,timeout; timeout 5m; }}
  chain learn {{ type filter hook postrouting priority -150; {learn} }}
  chain pre {{ type nat hook prerouting priority -100; {find} }}
  chain post {{ type nat hook postrouting priority 100; oifname "wan" masquerade {how}; }}
}}
table ip filter {{
  chain forward {{ type filter hook forward priority 0; policy drop;
    {block}
    ct state established,related accept
    iifname "lan" accept
    ct status dnat accept
  }}
  chain input {{ type filter hook input priority 0; policy drop;
    ct state established,related accept
    iifname != "wan" accept
    icmp type echo-request accept
  }}
}}
table inet asked {{
  chain forward {{ type filter hook forward priority 0; policy accept; jump asked_forward;
    meta nfproto ipv6 iifname "wan" ct state new drop
  }}
  chain pre {{ type nat hook prerouting priority -100; policy accept; jump asked_pre; }}
  chain post {{ type nat hook postrouting priority 100; policy accept; jump asked_post; }}
  chain asked_forward {{ }}
  chain asked_pre {{ }}
  chain asked_post {{ }}
}}
"#
        )
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Open => "public",
            Self::Cone => "cone",
            Self::Port => "port",
            Self::Symmetric => "symmetric",
            Self::UdpBlocked => "udp-blocked",
        })
    }
}
