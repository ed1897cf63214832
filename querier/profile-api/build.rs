//! Generates the messages of `querier.v1`, and their JSON encoding.

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    const SHARED: &str = "../../profiles/protos";
    const TYPES: &str = "::sextant_profiles::wire::types";
    println!("cargo::rerun-if-changed=protos");
    println!("cargo::rerun-if-changed={SHARED}/types");
    let descriptors = protox::compile(["querier/v1/querier.proto"], ["protos", SHARED])?;
    pbjson_build::Builder::new()
        .register_descriptors(&descriptors.encode_to_vec())?
        .extern_path(".types.v1", TYPES)
        .ignore_unknown_fields()
        .build(&[".querier"])?;
    Ok(prost_build::Config::new().extern_path(".types.v1", TYPES).compile_fds(descriptors)?)
}
