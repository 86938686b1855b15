//! `kelda schema validate-proto`.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use clap::Args;
use kelda_validate::{VALIDATE_PROTO, VALIDATE_PROTO_PATH};

use crate::{
    failure::Failure,
    output::{write_line, write_stdout},
    parse::path::directory,
};

/// Print buf/validate/validate.proto, which your code generator needs for a schema with rules; needs no broker
///
/// The file has the names, numbers and packages of protovalidate's original. It lacks the definitions that protovalidate's own
/// libraries need, so a program that validates with one of them must use the code that is generated from the original.
#[derive(Debug, Args)]
pub(crate) struct ValidateProto {
    /// Write it to DIR/buf/validate/validate.proto instead, where protoc -I DIR finds it
    #[arg(long, value_name = "DIR", value_parser = directory)]
    dir: Option<PathBuf>,
}

impl ValidateProto {
    pub(super) fn run(self) -> Result<(), Failure> {
        let Some(root) = self.dir else {
            return write_stdout(VALIDATE_PROTO.as_bytes());
        };
        let path = root.join(VALIDATE_PROTO_PATH);
        write(&path).map_err(|cause| {
            Failure::failed(format!("cannot write {}: {cause}", path.display()))
        })?;
        write_line(&format!("wrote {}", path.display()))
    }
}

/// Another file there may be the original, which a program may need.
fn write(path: &Path) -> Result<(), String> {
    match fs::read(path) {
        Ok(found) if found == VALIDATE_PROTO.as_bytes() => Ok(()),
        Ok(_) => Err("it exists with other content: keep it, or remove it first".to_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
            let written = directory.and_then(|()| fs::write(path, VALIDATE_PROTO));
            written.map_err(|error| error.to_string())
        }
        Err(error) => Err(error.to_string()),
    }
}
