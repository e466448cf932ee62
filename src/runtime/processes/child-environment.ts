/** The variables that name the folder for temporary files. */
export const TEMPORARY_VARIABLES = ['TMPDIR', 'TEMP', 'TMP']

/**
 * Environment variables that a service inherits on Linux, macOS and Windows. All other variables are withheld, because the node's environment
 * may contain the node's password.
 */
const PASSED_ON = new Set([
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'SHELL',
  'LANG',
  'LANGUAGE',
  'TZ',
  ...TEMPORARY_VARIABLES,
  'NODE_EXTRA_CA_CERTS',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
  'SYSTEMROOT',
  'SYSTEMDRIVE',
  'WINDIR',
  'COMSPEC',
  'PATHEXT',
  'USERPROFILE',
  'APPDATA',
  'LOCALAPPDATA',
  'PROGRAMDATA',
  'PROGRAMFILES',
  'PROGRAMFILES(X86)',
  'PROGRAMW6432',
  'PSMODULEPATH',
  'COMPUTERNAME',
  'NUMBER_OF_PROCESSORS',
  'OS',
])

/** Selects the variables that every service inherits. */
export function childEnvironment(environment: NodeJS.ProcessEnv): Record<string, string> {
  const passed: Record<string, string> = {}
  for (const [name, value] of Object.entries(environment)) {
    const upper = name.toUpperCase()
    if (value !== undefined && (PASSED_ON.has(upper) || upper.startsWith('LC_'))) passed[name] = value
  }
  return passed
}

/**
 * Merges sets of variables. On Windows, names that differ only in case are the same variable. Node.js would keep the name that sorts first,
 * so an inherited `PATH` would override a service's `Path`.
 * @param layers lowest precedence first
 */
export function mergeVariables(
  layers: readonly (Readonly<Record<string, string>> | undefined)[],
  platform = process.platform,
): Record<string, string> {
  const entries = layers.flatMap((layer) => Object.entries(layer ?? {}))
  if (platform !== 'win32') return Object.fromEntries(entries)
  return Object.fromEntries(new Map(entries.map((entry) => [entry[0].toUpperCase(), entry])).values())
}
