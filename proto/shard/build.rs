//! Generates the messages of `protos/sextant`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=protos/sextant");
    let files = protox::compile(["sextant/v1/tables.proto"], ["protos"])?;
    Ok(prost_build::Config::new().bytes(["."]).compile_fds(files)?)
}
