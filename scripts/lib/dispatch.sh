# shellcheck shell=bash
# Sourced by scripts/bench, scripts/check and scripts/test, which run scripts of a folder by name.

# dispatch [name [argument]...]: runs the first of SCRIPTS with that name, or lists them. A
# script starts in the caller's directory, to which the paths among its arguments may refer.
dispatch() {
  local script
  if [[ "${1:---help}" =~ ^(--help|-h)$ ]]; then list_scripts && return; fi
  for script in "${SCRIPTS[@]}"; do
    [ "$(name_of "$script")" = "$1" ] || continue
    case "${2:-} $script" in
      "--help "* | "-h "*) header_of "$script" && return ;;
      *.py) exec "$ROOT/scripts/lib/pytest" "${script#"$ROOT"/}" "${@:2}" ;;
      *) exec "$script" "${@:2}" ;;
    esac
  done
  echo "scripts/${0##*/}: unknown name '$1'" >&2
  list_scripts >&2
  return 2
}

list_scripts() {
  local script
  printf 'Usage: scripts/%s NAME [OPTION]...   (NAME --help describes one)\n\n' "${0##*/}"
  for script in "${SCRIPTS[@]}"; do
    printf '  %-19s %s\n' "$(name_of "$script")" "$(summary_of "$script")"
  done | LC_ALL=C sort -s -u -k1,1
}

name_of() {
  local name="${1##*/}"
  name="${name#test_}" name="${name%.py}"
  echo "${name//_/-}"
}

# summary_of <script>: the first sentence of its header.
summary_of() {
  header_of "$1" | paste -sd' ' | sed -E 's/[.:;] .*//; s/\.$//'
}

# header_of <script>: the comment that follows its first line, or a module's docstring.
header_of() {
  case "$1" in
    *.py) sed -n '/^"""$/q;s/^"""//;p' "$1" ;;
    *) sed -n '2,/^[^#]/{/^#/{s/^# \{0,1\}//;p}}' "$1" ;;
  esac
}
