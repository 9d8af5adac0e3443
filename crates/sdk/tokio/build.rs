//! Sets `cfg(simulation)` on the targets where libc can be overridden.

#![expect(clippy::disallowed_methods, reason = "a build script runs outside the simulation")]

fn main() {
    let target = |key: &str| std::env::var(format!("CARGO_CFG_TARGET_{key}")).unwrap_or_default();
    if target("OS") == "linux"
        && target("ENV") == "gnu"
        && target("POINTER_WIDTH") == "64"
        && ["x86_64", "aarch64"].contains(&target("ARCH").as_str())
        && !target("FEATURE").contains("crt-static")
    {
        println!("cargo::rustc-cfg=simulation");
    }
    println!("cargo::rerun-if-changed=build.rs");
}
