//! Compiles the protos of the first release. They are frozen: nobody edits them.

use std::{env, error::Error, fs, path::PathBuf};

const FILES: [&str; 6] = [
    "kelda/v1/record.proto",
    "kelda/v1/errors.proto",
    "kelda/v1/produce_service.proto",
    "kelda/v1/consume_service.proto",
    "kelda/v1/topic_service.proto",
    "kelda/v1/cluster_service.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES)?;
    let descriptors = PathBuf::from(env::var("OUT_DIR")?).join("descriptors.bin");
    fs::write(descriptors, compiler.encode_file_descriptor_set())?;
    tonic_prost_build::configure()
        .bytes(".")
        .build_server(false)
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
