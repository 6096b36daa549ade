# shellcheck shell=bash
# Sourced, after environment.sh, by the scripts that need the standard library of another target.

# use_conda_rust <folder> <further package>...: installs the Rust that Cargo.toml requires from
# conda-forge, once, and puts it first in the PATH. Exits with status 77 if that is not possible.
use_conda_rust() {
  local version prefix packages=(rust "rust-std-$(uname -m)-unknown-linux-gnu" "${@:2}")
  version="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
  prefix="$1/rust-$version"
  # Without dependencies, which are a C toolchain: the system's links the build scripts.
  if [ ! -x "$prefix/bin/cargo" ] && ! micromamba create --quiet --yes --no-deps \
    --prefix "$prefix" --override-channels --channel conda-forge "${packages[@]/%/=$version}" >&2; then
    echo "cannot install Rust $version and ${*:2} with micromamba (https://mamba.readthedocs.io)" >&2
    exit 77
  fi
  export PATH="$prefix/bin:$PATH"
}
