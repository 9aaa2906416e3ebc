//! The reasons for which the proxy refuses a request. No text repeats a part of the request, which may come from a stranger.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Refusal {
    #[error("it comes from another user of this computer")]
    OtherUser,
    #[error("it is neither SOCKS5 nor HTTP; begin the proxy's URL with socks5h:// or http://")]
    Malformed,
    #[error("it does not sign in as the proxy's URL says; copy that URL as it was printed")]
    Password,
    #[error("it takes the proxy for a web site; set it as the program's proxy, and ask for a service's host")]
    NotForProxy,
    #[error("it comes from a web page of another site")]
    WebPage,
    #[error("it names an IP address; ask for a service's host, and write socks5h:// in place of socks5://")]
    IpAddress,
    #[error("it names another host; the proxy leads only to the hosts that it has printed")]
    UnknownHost,
    #[error("it asks for neither a TCP connection nor an http:// URL")]
    Unsupported,
}
