//! The settings with which Firefox reaches only a proxy.
//!
//! One wrong character in them lets a site out. `tests/home/visit.rs` tries them with a real browser.

use std::net::SocketAddr;
use std::path::Path;
use std::{fs, io};

use serde_json::{Value, json};
use tokio::process::Command;

const ENABLED: &[&str] = &[
    // Without this, names below `localhost` and local ports would skip the proxy.
    "network.proxy.allow_hijacking_localhost",
    // That setting alone would take from the site what only secure ones may use.
    "network.proxy.testing_localhost_is_secure_when_hijacked",
    // Only the proxy gets names.
    "network.proxy.socks_remote_dns",
    "network.proxy.socks5_remote_dns",
    "network.dns.disabled",
    "network.dns.disablePrefetch",
    // WebRTC sends only through the proxy, and lists no address of this computer.
    "media.peerconnection.ice.proxy_only",
    "media.peerconnection.ice.relay_only",
    "media.peerconnection.ice.no_host",
    "media.peerconnection.ice.default_address_only",
    "browser.download.always_ask_before_handling_new_types",
    "termsofuse.bypassNotification",
];
const DISABLED: &[&str] = &[
    // Firefox would send its own requests directly once the proxy has refused them.
    "network.proxy.failover_direct",
    "network.proxy.allow_bypass",
    // These two use UDP: QUIC and mDNS.
    "network.http.http3.enable",
    "media.peerconnection.ice.obfuscate_host_addresses",
    // In an empty namespace, Firefox would count as offline.
    "network.manage-offline-status",
    "network.captive-portal-service.enabled",
    "network.connectivity-service.enabled",
    // Another program sends the last report, without the proxy.
    "toolkit.telemetry.shutdownPingSender.enabled",
    "toolkit.telemetry.firstShutdownPing.enabled",
    "datareporting.policy.dataSubmissionEnabled",
    "datareporting.healthreport.uploadEnabled",
    "datareporting.usage.uploadEnabled",
    "app.normandy.enabled",
    // A second profile would have none of these settings.
    "browser.profiles.enabled",
    "browser.aboutwelcome.enabled",
    "browser.preonboarding.enabled",
    "browser.shell.checkDefaultBrowser",
    "browser.download.useDownloadDir",
    "dom.security.https_first",
    "signon.rememberSignons",
];
const MANUAL_PROXY: u8 = 1;
const NO_DNS_OVER_HTTPS: u8 = 5;
const BLOCK: u8 = 2;
/// Leaves out the add-ons that are installed for the user or the system.
const OWN_ADD_ONS: u8 = 5;

/// Writes the settings into the folder `profile`, and lets `command` use them.
pub(super) fn set_up(command: &mut Command, profile: &Path, proxy: SocketAddr, url: &str) -> io::Result<()> {
    let values = [
        ("network.proxy.type", json!(MANUAL_PROXY)),
        ("network.proxy.socks", json!(proxy.ip().to_string())),
        ("network.proxy.socks_port", json!(proxy.port())),
        ("network.proxy.socks_version", json!(5)),
        // The system's settings may name other ways.
        ("network.proxy.http", json!("")),
        ("network.proxy.ssl", json!("")),
        ("network.proxy.no_proxies_on", json!("")),
        ("network.gio.supported-protocols", json!("")),
        ("network.trr.mode", json!(NO_DNS_OVER_HTTPS)),
        ("extensions.enabledScopes", json!(OWN_ADD_ONS)),
        ("intl.accept_languages", json!("en-US, en")),
        ("intl.locale.requested", json!("en-US")),
        ("permissions.default.geo", json!(BLOCK)),
        ("permissions.default.camera", json!(BLOCK)),
        ("permissions.default.microphone", json!(BLOCK)),
        ("browser.startup.homepage", json!(url)),
        ("browser.startup.homepage_override.mstone", json!("ignore")),
    ];
    let enabled = ENABLED.iter().map(|name| (*name, Value::Bool(true)));
    let disabled = DISABLED.iter().map(|name| (*name, Value::Bool(false)));
    let lines = enabled.chain(disabled).chain(values).map(|(name, value)| format!("user_pref(\"{name}\", {value});\n"));
    fs::create_dir_all(profile)?;
    fs::write(profile.join("user.js"), String::from_iter(lines))?;
    command.args(["--new-instance", "--profile"]).arg(profile).env("MOZ_CRASHREPORTER_DISABLE", "1");
    // These would overrule `--profile`.
    command.env_remove("XRE_PROFILE_PATH").env_remove("XRE_PROFILE_LOCAL_PATH");
    Ok(())
}
