//! Sets `cfg(dev_profile)` in debug builds, which have no `debug_assertions` (see `Cargo.toml` at
//! the root). The other crates read it as `IS_DEV_PROFILE`.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(dev_profile)");
    if !std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        println!("cargo::rustc-cfg=dev_profile");
    }
}
