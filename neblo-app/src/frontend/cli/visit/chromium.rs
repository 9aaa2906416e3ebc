//! The settings with which Chromium, Chrome and Edge reach only a proxy.
//!
//! One wrong character in them lets a site out. `tests/home/visit.rs` tries them with a real browser.

use std::net::SocketAddr;
use std::path::Path;
use std::{fs, io};

use serde_json::json;
use tokio::process::Command;

const FLAGS: [&str; 14] = [
    // Without this, names below `localhost` and local ports would skip the proxy.
    "--proxy-bypass-list=<-loopback>",
    // WebRTC resolves names by itself. The usual `~NOTFOUND` still sends mDNS.
    "--host-resolver-rules=MAP * ^NOTFOUND, EXCLUDE 127.0.0.1",
    // The media router would look for screens in the home network.
    "--disable-features=MediaRouter,Translate",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--disable-background-mode",
    "--no-first-run",
    "--no-default-browser-check",
    // These two leave the user's key ring alone.
    "--password-store=basic",
    "--use-mock-keychain",
    // Edge would end, and start again as another process.
    "--edge-skip-compat-layer-relaunch",
    "--lang=en-US",
];
const BLOCK: u8 = 2;
/// The folder in the profile that has the settings.
pub(super) const SETTINGS: &str = "Default";

/// Writes the settings into the folder `profile`, and lets `command` use them.
pub(super) fn set_up(command: &mut Command, profile: &Path, proxy: SocketAddr) -> io::Result<()> {
    let preferences = json!({
        // The flag of the same name does not stop all of WebRTC.
        "webrtc": { "ip_handling_policy": "disable_non_proxied_udp" },
        "net": { "network_prediction_options": 2 },
        "intl": { "accept_languages": "en-US,en", "selected_languages": "en-US,en" },
        "download": { "prompt_for_download": true },
        "credentials_enable_service": false,
        "profile": {
            "default_content_setting_values": { "geolocation": BLOCK, "media_stream_camera": BLOCK, "media_stream_mic": BLOCK },
        },
    });
    let settings = profile.join(SETTINGS);
    fs::create_dir_all(&settings)?;
    fs::write(settings.join("Preferences"), preferences.to_string())?;
    command.arg([Path::new("--user-data-dir="), profile].map(Path::as_os_str).join("".as_ref()));
    command.arg(format!("--proxy-server=socks5://{proxy}")).args(FLAGS);
    command.env_remove("CHROMIUM_FLAGS").env_remove("CHROMIUM_USER_FLAGS").env_remove("CHROME_EXTRA_FLAGS");
    Ok(())
}
