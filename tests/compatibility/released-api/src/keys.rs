//! The feature `noise`: links that are encrypted with a key.

use std::io;
use std::path::{Path, PathBuf};

use flock_actix::{Builder, ClusterKey, KeyError};

use crate::is;

fn read(nest: Builder) -> Result<Builder, KeyError> {
    let _: fn(&str) -> Result<ClusterKey, KeyError> = ClusterKey::from_env;
    let _: fn() -> Result<ClusterKey, KeyError> = ClusterKey::generate;
    let _: fn(&ClusterKey) -> String = ClusterKey::reveal;
    let key: ClusterKey = "text".parse::<ClusterKey>()?;
    let path = PathBuf::from("flock.key");
    let files = [
        ClusterKey::from_file("flock.key")?,
        ClusterKey::from_file(&path)?,
        ClusterKey::from_file(Path::new("flock.key"))?,
        ClusterKey::from_file(String::from("flock.key"))?,
        ClusterKey::from_file(path)?,
    ];
    Ok(nest.key(key.clone()).keys([key.clone(), key.clone()]).keys(files.to_vec()).keys(Some(key)))
}

fn error(error: KeyError) -> KeyError {
    match error {
        KeyError::NotSet(variable) => KeyError::NotSet(is::<String>(variable)),
        KeyError::File { path, source } => {
            KeyError::File { path: is::<PathBuf>(path), source: is::<io::Error>(source) }
        }
        KeyError::OpenToOthers { path, mode } => {
            KeyError::OpenToOthers { path: is::<PathBuf>(path), mode: is::<u32>(mode) }
        }
        KeyError::NotText => KeyError::NotText,
        KeyError::WrongLength(bytes) => KeyError::WrongLength(is::<usize>(bytes)),
        KeyError::Weak(why) => KeyError::Weak(is::<&'static str>(why)),
        KeyError::NoRandomness(text) => KeyError::NoRandomness(is::<String>(text)),
        later => later,
    }
}

#[test]
fn a_key_reads_from_hex_and_base64_and_what_it_reveals() {
    const HEX: &str = "9f2c0a71d4e85b36c7118fa2604de39b7c5512e0ad9846f3b1d70e6a28c4953f";
    const BASE64: &str = "nywKcdToWzbHEY+iYE3jm3xVEuCtmEbzsdcOaijElT8=";
    for text in [HEX, BASE64, &format!(" {HEX}\n")] {
        let key = text.parse::<ClusterKey>().expect("a key");
        assert_eq!(key.reveal(), HEX);
    }
    let unset = ClusterKey::from_env("FLOCK_KEY_THAT_NOBODY_SETS").expect_err("it isn't set");
    assert!(
        matches!(unset, KeyError::NotSet(variable) if variable == "FLOCK_KEY_THAT_NOBODY_SETS")
    );
}
