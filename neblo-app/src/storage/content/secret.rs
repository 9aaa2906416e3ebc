//! Detects files with secrets: private keys, stored passwords and a node's own data.

use std::path::Path;

/// Folders where programs store keys and passwords, by the end of their path.
const FOLDERS: &[(&str, &str)] = &[
    (".ssh", "a folder with SSH keys"),
    (".gnupg", "a folder with GnuPG keys"),
    (".password-store", "a folder with passwords"),
    (".aws", "a folder with cloud credentials"),
    (".azure", "a folder with cloud credentials"),
    (".config/gcloud", "a folder with cloud credentials"),
    (".kube", "a folder with cloud credentials"),
    (".docker", "a folder with registry credentials"),
    (".config/rclone", "a folder with cloud credentials"),
    (".config/gh", "a folder with cloud credentials"),
    (".terraform.d", "a folder with cloud credentials"),
    (".local/share/keyrings", "a folder with passwords"),
    (".local/share/kwalletd", "a folder with passwords"),
    ("Library/Keychains", "a folder with passwords"),
    ("etc/NetworkManager/system-connections", "a folder with Wi-Fi passwords"),
    ("etc/wireguard", "a folder with VPN keys"),
    ("etc/ssl/private", "a folder with private keys"),
    (".mozilla", "a browser's profile with its passwords"),
    (".config/chromium", "a browser's profile with its passwords"),
    (".config/google-chrome", "a browser's profile with its passwords"),
    (".config/BraveSoftware", "a browser's profile with its passwords"),
    (".config/microsoft-edge", "a browser's profile with its passwords"),
    (".config/vivaldi", "a browser's profile with its passwords"),
    (".config/opera", "a browser's profile with its passwords"),
    ("Library/Application Support/Firefox", "a browser's profile with its passwords"),
    ("Library/Application Support/Google/Chrome", "a browser's profile with its passwords"),
    (".config/Signal", "a messenger's profile with its messages"),
    (".local/share/TelegramDesktop", "a messenger's profile with its messages"),
    (".thunderbird", "a mail program's profile with its passwords"),
    ("AppData/Roaming/gnupg", "a folder with GnuPG keys"),
    ("AppData/Roaming/gcloud", "a folder with cloud credentials"),
    ("AppData/Roaming/rclone", "a folder with cloud credentials"),
    ("AppData/Roaming/Microsoft/Credentials", "a folder with passwords"),
    ("AppData/Local/Microsoft/Credentials", "a folder with passwords"),
    ("AppData/Roaming/Microsoft/Protect", "a folder with private keys"),
    ("AppData/Roaming/Mozilla", "a browser's profile with its passwords"),
    ("AppData/Local/Google/Chrome", "a browser's profile with its passwords"),
    ("AppData/Local/Microsoft/Edge", "a browser's profile with its passwords"),
    ("AppData/Local/BraveSoftware", "a browser's profile with its passwords"),
    ("AppData/Roaming/Signal", "a messenger's profile with its messages"),
    ("AppData/Roaming/Telegram Desktop", "a messenger's profile with its messages"),
    ("AppData/Roaming/Thunderbird", "a mail program's profile with its passwords"),
    ("AppData/Roaming/Electrum", "a folder with a wallet"),
    (".bitcoin", "a folder with a wallet"),
    (".electrum", "a folder with a wallet"),
    (".ethereum", "a folder with a wallet"),
    (".litecoin", "a folder with a wallet"),
];

/// Lower-case names of files that hold keys or passwords.
const NAMES: &[(&str, &str)] = &[
    (".netrc", "a file with passwords"),
    ("_netrc", "a file with passwords"),
    (".authinfo", "a file with passwords"),
    (".pgpass", "a file with passwords"),
    (".my.cnf", "a file with passwords"),
    (".git-credentials", "a file with passwords"),
    (".npmrc", "a file with passwords"),
    (".pypirc", "a file with passwords"),
    (".htpasswd", "a file with passwords"),
    (".mylogin.cnf", "a file with passwords"),
    (".smbcredentials", "a file with passwords"),
    ("passwords.txt", "a file with passwords"),
    ("sitemanager.xml", "a file with passwords"),
    ("wp-config.php", "a file with passwords"),
    ("credentials", "a file with cloud credentials"),
    ("credentials.json", "a file with cloud credentials"),
    (".s3cfg", "a file with cloud credentials"),
    (".vault-token", "a file with cloud credentials"),
    (".dockercfg", "a file with registry credentials"),
    ("rclone.conf", "a file with cloud credentials"),
    (".bash_history", "a history of commands, which may hold passwords"),
    (".zsh_history", "a history of commands, which may hold passwords"),
    ("fish_history", "a history of commands, which may hold passwords"),
    (".mysql_history", "a history of commands, which may hold passwords"),
    (".psql_history", "a history of commands, which may hold passwords"),
    ("consolehost_history.txt", "a history of commands, which may hold passwords"),
    (".envrc", SETTINGS_FILE),
    ("secrets.json", SETTINGS_FILE),
    ("secrets.toml", SETTINGS_FILE),
    ("secrets.yaml", SETTINGS_FILE),
    ("secrets.yml", SETTINGS_FILE),
    ("key4.db", "a browser's keys"),
    ("logins.json", "a browser's passwords"),
    ("login data", "a browser's passwords"),
    ("cookies.sqlite", "a browser's cookies, which log in to its accounts"),
    ("wallet.dat", "a wallet"),
    ("secring.gpg", "a file with private keys"),
    ("neblo.sqlite", "the database of a NEBLO node, with its keys"),
    ("neblo.sqlite-wal", "the database of a NEBLO node, with its keys"),
];

/// Lower-case extensions of files that hold keys or passwords.
const EXTENSIONS: &[(&str, &str)] = &[
    ("p12", "a store of private keys"),
    ("pfx", "a store of private keys"),
    ("jks", "a store of private keys"),
    ("keystore", "a store of private keys"),
    ("kdbx", "a password database"),
    ("kdb", "a password database"),
    ("psafe3", "a password database"),
    ("keychain", "a password database"),
    ("keychain-db", "a password database"),
    ("ppk", "a private key"),
    ("ovpn", "a VPN profile, which may hold keys"),
    ("tfstate", "a file with cloud credentials"),
    ("tfvars", SETTINGS_FILE),
];

/// Beginnings of the names of private SSH keys. More may follow, as in `id_rsa_work`.
const SSH_KEYS: [&str; 5] = ["id_rsa", "id_dsa", "id_ecdsa", "id_ed25519", "ssh_host_"];

/// Beginnings of lines that only files with secrets have.
const BEGINNINGS: &[(&[u8], &str)] = &[
    (b"PuTTY-User-Key-File-", KEY),
    (b"AGE-SECRET-KEY-1", KEY),
    (b"-----BEGIN OpenVPN Static key", KEY),
    (b"client-key-data:", KEY),
    (b"Key: (private-key", KEY),
    (b"Key: (protected-private-key", KEY),
    (b"(private-key", KEY),
    (b"(protected-private-key", KEY),
    (b"(11:private-key", KEY),
    (b"(21:protected-private-key", KEY),
    (b"== ed25519v1-secret:", KEY),
    (b"untrusted comment: minisign encrypted secret key", KEY),
    (b"untrusted comment: signify secret key", KEY),
    (b"root:$", "a file with passwords"),
    (b"# Netscape HTTP Cookie File", "a browser's cookies, which log in to its accounts"),
];

/// Beginnings of GNOME's password databases, encrypted and plain.
const KEYRINGS: [&[u8]; 2] = [b"GnomeKeyring\n\r\0", b"[keyring]\ndisplay-name="];

/// Settings that hold a key, and its number of characters: of WireGuard and of Amazon's cloud.
const SETTINGS: &[(&[u8], usize)] = &[(b"PrivateKey", 44), (b"aws_secret_access_key", 40)];

const KEY: &str = "a private key";
const KEY_FILE: &str = "a file named like a private key";
const SETTINGS_FILE: &str = "a file with settings that are often secret";

/// Most bytes in a file that holds nothing but a key. Of a file in an archive, hardly more are searched.
const LONGEST_KEY: usize = 3500;

/// Number of bytes to search for a private key at the start of a file.
pub(super) const SEARCH_LEN: usize = 64 * 1024;

/// Files that identify a node's data directory.
const NODE_FILES: [&str; 2] = ["identity", "neblo.sqlite"];
/// Beginnings of the names that a node uses in its data directory. All others belong to the user.
const NODE_NAMES: [&str; 11] = [
    "identity",
    "neblo",
    "outboards",
    "copies",
    "network",
    "lock",
    "kept",
    "fetched",
    "catalogue",
    "page.json",
    "left-",
];

/// Describes the secrets in a folder, judged by its path or files.
pub(crate) fn find_secret_folder(path: &Path) -> Option<&'static str> {
    if is_node_folder(path) {
        return Some("the data directory of a NEBLO node, with its keys");
    }
    find_known_folder(path)
}

/// Describes the secrets in a folder, judged by its path alone.
pub(super) fn find_known_folder(path: &Path) -> Option<&'static str> {
    // Comparing texts is much quicker than comparing paths.
    let name = path.file_name()?.to_str()?;
    FOLDERS.iter().find(|(end, _)| end.ends_with(name) && path.ends_with(end)).map(|(_, what)| *what)
}

fn is_node_folder(path: &Path) -> bool {
    NODE_FILES.iter().all(|file| path.join(file).exists())
}

/// Finds the folder with secrets that `path` is or lies in, and describes them.
pub(crate) fn find_secret_place(path: &Path) -> Option<(&Path, &'static str)> {
    path.ancestors().find_map(|folder| {
        let what = find_secret_folder(folder)?;
        let first = path.strip_prefix(folder).ok()?.iter().next().map(|name| name.to_string_lossy());
        if is_node_folder(folder)
            && let Some(name) = first
            && !NODE_NAMES.iter().any(|own| name.starts_with(own))
        {
            // The user may keep other folders in a node's data directory and publish them.
            return None;
        }
        Some((folder, what))
    })
}

/// Describes the secrets in a file, judged by its name or its first bytes, `beginning`.
pub(crate) fn find_secret(path: &Path, beginning: &[u8]) -> Option<&'static str> {
    let name = path.file_name().map(|name| name.to_string_lossy().to_lowercase()).unwrap_or_default();
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    let by_name = look_up(NAMES, &name).or_else(|| look_up(EXTENSIONS, extension));
    if by_name.is_some() {
        return by_name;
    }
    if is_environment(&name) {
        return Some(SETTINGS_FILE);
    }
    let is_named_like_key = || is_ssh_key(&name) || is_unclear_key(extension, beginning);
    find_in_content(beginning).or_else(|| is_named_like_key().then_some(KEY_FILE))
}

fn look_up(table: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    table.iter().find(|(known, _)| *known == name).map(|(_, what)| *what)
}

/// Whether programs read their environment from a file of this name. Templates for such files are public.
fn is_environment(name: &str) -> bool {
    let is_template = |part: &str| matches!(part, "example" | "sample" | "template" | "dist");
    (name.starts_with(".env.") || name.ends_with(".env")) && !name.split('.').any(is_template)
}

/// Whether SSH gives private keys such a name. Public keys and source code have other extensions.
fn is_ssh_key(name: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or((name, ""));
    matches!(extension, "" | "old" | "bak") && SSH_KEYS.iter().any(|key| stem.starts_with(key))
}

/// Whether a text file should hold a key, judging by its extension, but does not say which. Certificates and public keys
/// say so in a header, some after pages of text. Presentations end in `.key` too, but are not text.
fn is_unclear_key(extension: &str, text: &[u8]) -> bool {
    let is_short_text = (1..LONGEST_KEY).contains(&text.len()) && !text.contains(&0);
    matches!(extension, "pem" | "key") && is_short_text && !contains(text, b"-----BEGIN ")
}

fn find_in_content(bytes: &[u8]) -> Option<&'static str> {
    if KEYRINGS.iter().any(|beginning| bytes.starts_with(beginning)) {
        return Some("a password database");
    }
    if let [0xff, 0xfe, text @ ..] | [0xfe, 0xff, text @ ..] = bytes {
        // In UTF-16, each letter of a key has a zero byte beside it.
        let plain: Vec<u8> = text.iter().copied().filter(|byte| *byte != 0).collect();
        return find_in_text(&plain);
    }
    if is_binary_key(bytes) { Some(KEY) } else { find_in_text(bytes) }
}

fn find_in_text(text: &[u8]) -> Option<&'static str> {
    // In a `tar` archive, zero bytes stand before each file.
    let lines = text.split(|byte| matches!(byte, b'\n' | b'\r' | 0));
    if lines.clone().next().is_some_and(is_password_table) {
        return Some("a list of passwords");
    }
    for line in lines {
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).trim_ascii_start();
        if let Some((_, what)) = BEGINNINGS.iter().find(|(beginning, _)| line.starts_with(beginning)) {
            return Some(*what);
        }
        if is_key_header(line) || SETTINGS.iter().any(|(name, len)| is_key_setting(line, name, *len)) {
            return Some(KEY);
        }
    }
    has_quoted_key(text).then_some(KEY)
}

/// Whether a line begins a key in text form: `-----BEGIN RSA PRIVATE KEY-----`.
fn is_key_header(line: &[u8]) -> bool {
    (line.starts_with(b"-----BEGIN ") || line.starts_with(b"---- BEGIN ")) && contains(line, b"PRIVATE KEY")
}

/// Whether a line gives the setting `name` a value of this length, as `PrivateKey = ...` does.
fn is_key_setting(line: &[u8], name: &[u8], len: usize) -> bool {
    let value = line.strip_prefix(name).and_then(|rest| rest.trim_ascii_start().strip_prefix(b"="));
    value.is_some_and(|value| value.trim_ascii().len() == len)
}

/// Whether a quoted string contains a key, as in the credentials of cloud services. Its line breaks are written `\n`.
fn has_quoted_key(text: &[u8]) -> bool {
    // Programs that handle keys have the header in their source, but no key after it.
    const KEY_LINE: usize = 48;
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    let is_key = |line: &[u8]| line.get(..KEY_LINE).is_some_and(|line| line.iter().all(is_base64));
    let is_binary = text.contains(&0);
    if is_binary {
        return false;
    }
    let mut follows_header = false;
    for part in text.split(|byte| *byte == b'\\') {
        if follows_header && part.strip_prefix(b"n").is_some_and(is_key) {
            return true;
        }
        follows_header = part.ends_with(b"PRIVATE KEY-----");
    }
    false
}

/// Whether a table with this first line lists passwords, as browsers and password managers export them.
fn is_password_table(line: &[u8]) -> bool {
    let line = line.get(..1000).unwrap_or(line).to_ascii_lowercase();
    let has = |word: &[u8]| contains(&line, word);
    has(b",") && has(b"username") && has(b"password") && (has(b"url") || has(b"uri"))
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|found| found == part)
}

/// Whether these bytes begin a private key in binary form.
fn is_binary_key(bytes: &[u8]) -> bool {
    match bytes {
        // An Ed25519 key in libp2p's format, such as a node's `identity`.
        [0x08, 0x01, 0x12, 0x40, key @ ..] => key.len() == 64,
        // DER, as `openssl` writes it: a sequence of the version, then the algorithm or the key.
        [0x30, 0x82, _, _, key @ ..] | [0x30, 0x81, _, key @ ..] | [0x30, 0..=0x7f, key @ ..] => {
            matches!(key, [2, 1, 0, 0x30 | 2, ..] | [2, 1, 1, 0x30 | 4, ..])
        }
        // A packet of `gpg --export-secret-keys`, in each of the ways to give its length.
        [0x94, len, key @ ..] | [0xc5, len @ 0..=0xbf, key @ ..] => is_key_packet(key, usize::from(*len)),
        [0x95, high @ 0..=0x1f, low, key @ ..] => is_key_packet(key, u16::from_be_bytes([*high, *low]).into()),
        [0xc5, high @ 0xc0..=0xdf, low, key @ ..] => {
            is_key_packet(key, usize::from(u16::from_be_bytes([*high & 0x1f, *low])).saturating_add(192))
        }
        _ => false,
    }
}

/// Whether an OpenPGP packet of this length holds a key: it has a version, a date and an algorithm.
///
/// One in 120,000 encrypted files begins like that too. So the next packet must be a user id, a signature, a subkey or a trust packet.
fn is_key_packet(packets: &[u8], len: usize) -> bool {
    let is_next = |tag: &u8| matches!(tag, 0xb4 | 0xb5 | 0xcd | 0x88 | 0x89 | 0xc2 | 0x9c | 0x9d | 0xc7 | 0xb0 | 0xcc);
    matches!(packets, [4..=6, _, _, _, _, 1..=3 | 16..=28, ..]) && packets.get(len).is_none_or(is_next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_keys_are_found_under_any_name_and_after_other_text() {
        let pem =
            "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\r\n-----BEGIN PRIVATE KEY-----\r\nMIIE\n";
        let identity = libp2p::identity::Keypair::generate_ed25519().to_protobuf_encoding().unwrap();
        let quoted = format!(r#"{{"private_key": "-----BEGIN PRIVATE KEY-----\nMII{}\n"}}"#, "a".repeat(61));
        for bytes in [
            pem.as_bytes(),
            b"\xef\xbb\xbf-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl",
            b"  -----BEGIN EC PRIVATE KEY-----",
            b"id_ed25519\x000000600\x00ustar\x00\x00-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl",
            b"(private-key (rsa (n #00#)))",
            b"# public key: age1\nAGE-SECRET-KEY-1QQ",
            b"PuTTY-User-Key-File-3: ssh-ed25519",
            b"== ed25519v1-secret: type0 ==\0\0\0",
            &identity,
            b"[Interface]\nPrivateKey = yAnz5TF+lXXJte14tji3zlMNq+hd2rYUIgJBgB3fBmk=\n",
            b"[default]\naws_secret_access_key = wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n",
            b"users:\n- name: me\n  user:\n    client-key-data: LS0t",
            b"\xff\xfe-\0-\0-\0-\0-\0B\0E\0G\0I\0N\0 \0P\0R\0I\0V\0A\0T\0E\0 \0K\0E\0Y\0-\0",
            b"\x30\x82\x04\xbe\x02\x01\x00\x30\x0d\x06\x09",
            b"\x30\x77\x02\x01\x01\x04\x20",
            b"\x94\x58\x04\x65\x00\x00\x00\x16\x09",
            b"\x95\x03\xc6\x04\x65\x00\x00\x00\x01\x08",
            quoted.as_bytes(),
        ] {
            assert_eq!(find_secret(Path::new("notes.txt"), bytes), Some("a private key"));
        }
    }

    #[test]
    fn random_bytes_that_begin_like_a_key_of_gpg_are_none() {
        let find = |header: &[u8], len: usize, next: u8| {
            let packet = [&b"\x04\x65\x00\x00\x00\x16"[..], &vec![7; len - 6]].concat();
            find_secret(Path::new("backup.bin"), &[header, &packet, &[next, 9, 9]].concat())
        };
        for (header, len) in [(&b"\x94\x58"[..], 88), (b"\x95\x03\xc6", 966), (b"\xc5\xc3\x06", 966)] {
            assert_eq!((find(header, len, 0xb4), find(header, len, 7)), (Some(KEY), None));
        }
    }

    #[test]
    fn public_keys_and_texts_about_keys_are_no_secret() {
        for (name, text) in [
            ("id_ed25519.pub", "ssh-ed25519 AAAA me@home"),
            ("server.crt", "-----BEGIN CERTIFICATE-----"),
            ("key.asc", "-----BEGIN PGP PUBLIC KEY BLOCK-----"),
            ("manual.md", "A key begins with `-----BEGIN PRIVATE KEY-----`."),
            ("environment.txt", ""),
            (".env.example", "PASSWORD="),
            ("example.env", "PASSWORD="),
            ("id_rsa.pub", "ssh-rsa AAAA me@home"),
            ("ssh_host_keys.yml", "- name: create keys"),
            ("distribution.keyring", "-----BEGIN PGP PUBLIC KEY BLOCK-----"),
            ("roots.pem", "# Some authority\n-----BEGIN CERTIFICATE-----"),
            ("talk.key", "PK\x03\x04\x14\0"),
            ("keys.js", r"const header = '-----BEGIN PRIVATE KEY-----\n' + key;"),
            ("Keys.java", "PrivateKey key = read();"),
            ("help.txt", "Type your username and password, then press Enter."),
        ] {
            assert_eq!(find_secret(Path::new(name), text.as_bytes()), None, "{name}");
        }
        // The certificate follows a long description.
        assert_eq!(find_secret(Path::new("server.pem"), &[b' '; LONGEST_KEY]), None);
    }

    #[test]
    fn lists_of_passwords_and_cookies_are_secret() {
        for text in [
            "name,url,username,password,note\nBank,https://bank.example,me,1234,",
            "\"url\",\"username\",\"password\",\"httpRealm\"\r\n",
            "folder,favorite,type,name,login_uri,login_username,login_password\n",
            "# Netscape HTTP Cookie File\n",
            "root:$y$j9T$salt$hash:19000:0:99999:7:::\n",
            "GnomeKeyring\n\r\0\n",
        ] {
            assert!(find_secret(Path::new("notes.txt"), text.as_bytes()).is_some(), "{text}");
        }
    }

    #[test]
    fn names_and_folders_tell_too() {
        for name in [
            ".env",
            ".env.staging",
            "server.env",
            "Keys.KDBX",
            "/home/me/.netrc",
            "server.p12",
            "neblo.sqlite",
            "id_rsa",
            "id_ed25519.old",
            "aws/credentials",
            "server.pem",
        ] {
            assert!(find_secret(Path::new(name), b"no key").is_some(), "{name}");
        }
        assert!(find_secret_folder(Path::new("/home/me/.ssh")).is_some());
        assert!(find_secret_folder(Path::new("/home/me/.config/gcloud")).is_some());
        assert!(find_secret_folder(Path::new("/home/me/photos")).is_none());
        let node = tempfile::tempdir().unwrap();
        assert!(find_secret_folder(node.path()).is_none());
        NODE_FILES.iter().for_each(|file| std::fs::write(node.path().join(file), "").unwrap());
        assert!(find_secret_folder(node.path()).is_some());
    }

    #[test]
    fn in_a_data_folder_the_nodes_files_are_secret_and_the_users_are_not() {
        let node = tempfile::tempdir().unwrap();
        let folder = node.path();
        NODE_FILES.iter().for_each(|file| std::fs::write(folder.join(file), "").unwrap());
        let is_secret = |path: &str| find_secret_place(&folder.join(path)).is_some();
        for path in ["", "identity", "neblo.sqlite-wal", "outboards", "copies/1"] {
            assert!(is_secret(path), "{path}");
        }
        assert!(!is_secret("files") && !is_secret("files/letter.txt"));
        assert!(is_secret("files/.ssh/config"));
    }
}
