const NO_COMPILER =
  /command '[^']*(?:gcc|g\+\+|cc|c\+\+|clang)' failed: (?:No such|Permission)|No such file or directory: '[\w-]*(?:gcc|g\+\+|cc|c\+\+)'|Python\.h: No such file|Unknown compiler\(s\)|No CMAKE_C(?:XX)?_COMPILER/
const NO_RUST = /can't find Rust compiler|Cargo, the Rust package manager, is not installed/
const NO_LIBRARY = /fatal error: ([\w./+-]+\.h): No such file|(pg_config|mysql_config|mariadb_config)\b.* not found/
const FAILED_PACKAGE = /Failed (?:building wheel for|to build) [`']?(?!installable)(\w[\w.-]*)/
const CURRENT_PACKAGE = /^(?:Collecting |Processing \S*\/)(\w[\w.-]*?)(?:-\d\S*|[^\w.-].*)?$/

/** Explains why pip or uv could not compile a package, if the machine lacks something. @param lines their output */
export function pythonCompileAdvice(lines: readonly string[]): string | undefined {
  const last = (pattern: RegExp): string | undefined =>
    lines.map((line) => pattern.exec(line)?.slice(1).find(Boolean)).findLast(Boolean)
  const name = last(FAILED_PACKAGE) ?? last(CURRENT_PACKAGE)
  const cause = `${name === undefined ? 'A package' : `The package ${name}`} has no wheel for this node, and compiling it needs`
  const otherwise = 'or choose a version or package that has a wheel'

  if (lines.some((line) => NO_COMPILER.test(line)))
    return `${cause} a compiler. Install g++, make and python3-dev on the node, ${otherwise}`
  if (lines.some((line) => NO_RUST.test(line))) return `${cause} Rust. Install cargo on the node, ${otherwise}`

  const file = last(NO_LIBRARY)
  return file && `${cause} ${file}. Install the development package that provides it on the node, ${otherwise}`
}
