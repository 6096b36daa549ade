# shellcheck shell=bash
# Sourced, after environment.sh, by the scripts that ask which systems can load a binary.

# The symbol versions of glibc 2.34 and of GCC 11's libraries, as RHEL 9 and Amazon Linux 2023 have
# them. docs/reference/platforms.md states this floor.
SYMBOL_FLOOR=(GLIBC_2.34 GLIBCXX_3.4.29 CXXABI_1.3.13 GCC_11.0)

# elf_files <path>...
elf_files() {
  local file magic
  find "$@" -type f | while read -r file; do
    if LC_ALL=C read -r -n 4 -d '' magic <"$file" && [ "$magic" = $'\x7fELF' ]; then echo "$file"; fi
  done
}

# required_versions <ELF file>: such as GLIBC_2.17, one per line.
required_versions() {
  readelf --wide --version-info "$1" | awk '/^Version/ { needs = /needs/ } needs && $2 == "Name:" { print $3 }'
}

# required_glibc <path>...: the oldest version that loads all ELF files there.
required_glibc() {
  local file
  elf_files "$@" | while read -r file; do required_versions "$file"; done |
    sed -n 's/^GLIBC_\([0-9]\)/\1/p' | sort -V | tail -n 1
}

# check_symbol_floor <release or binary>: fails unless the oldest supported system can load it all.
check_symbol_floor() {
  local files file version limit too_new=""
  files="$(elf_files "$1")"
  [ -n "$files" ] || fail "$1 has no ELF file"
  while read -r file; do
    for version in $(required_versions "$file"); do
      if [[ "$version" == GCC_* && -f "$1/libexec/libgcc/libgcc_s.so.1" ]]; then continue; fi
      for limit in "${SYMBOL_FLOOR[@]}"; do
        # Names such as GLIBC_ABI_DT_RELR sort after every number, and are indeed newer.
        if [ "${version%%_*}" = "${limit%%_*}" ] && ! printf '%s\n' "$version" "$limit" | sort -CV; then
          too_new+=$'\n'"  $file needs $version: $(symbols_of "$version" "$file")"
        fi
      done
    done
  done <<<"$files"
  [ -z "$too_new" ] || fail "these need more than ${SYMBOL_FLOOR[*]}:$too_new"
  echo "ok: ${1##*/} needs glibc $(required_glibc "$1") (ELF files: $(wc -l <<<"$files"))"
}

# symbols_of <version> <ELF file>
symbols_of() { readelf --wide --dyn-syms "$2" | sed -n "s/.* \(.*\)@$1 .*/\1/p" | paste -sd ' '; }
