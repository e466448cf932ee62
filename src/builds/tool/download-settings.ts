/* Passes a private CA and other settings for downloads to each step of a build. See docs/guides/private-packages.md. */
import { posix } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { shellWord } from '../../base/text/shell-words.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import type { BuildSourceFiles } from './source-files.ts'
import type { CommandSettings } from './toolchain.ts'

/** Each tool has its own variable for a CA. If one names a file of the source, all of them get that file. */
const CA_VARIABLES = [
  'SSL_CERT_FILE',
  'REQUESTS_CA_BUNDLE',
  'CURL_CA_BUNDLE',
  'PIP_CERT',
  'NODE_EXTRA_CA_CERTS',
  'GIT_SSL_CAINFO',
  'COMPOSER_CAFILE',
  'BUNDLE_SSL_CA_CERT',
  'CARGO_HTTP_CAINFO',
]
/** The build tool passes this on as NODE_EXTRA_CA_CERTS. The file does not exist yet when the tool starts. */
export const NPM_CA = 'NPM_EXTRA_CA_CERTS'
/** Other variables that may name files which an installation reads. */
const FILE_VARIABLE = /^(PIP|UV)_\w*(CONFIG_FILE|CONSTRAINT|OVERRIDE|FIND_LINKS|CLIENT_CERT)$|^NETRC$|^SSL_CERT_DIR$/
/** Where Debian, Red Hat and macOS keep the public CAs. */
const PUBLIC_CAS = '/etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem'

/** Selects the variables with which the build tool downloads Node.js. Others, such as NODE_OPTIONS, would affect it. */
export function npmVariables(
  variables: Readonly<Record<string, string>>,
  { root, folder }: { root: string; folder: string },
): Record<string, string> {
  const wanted = Object.entries(variables).filter(([name]) => /^npm_|_proxy$|registry|token|auth|password/i.test(name))
  const ca = CA_VARIABLES.map((name) => variables[name]).find(Boolean)
  if (ca) wanted.push([NPM_CA, posix.resolve(folder, ca.replace(/^\/app(?=\/)/, root))])
  return Object.fromEntries(wanted)
}

/** Returns the paths in the source of the CA certificates that `build.env` names. */
export function caFiles(source: BuildSourceFiles, { env = {} }: CommandSettings): string[] {
  return [...new Set(CA_VARIABLES.flatMap((name) => pathsIn(source, env[name])))]
}

/** Warns of a CA that is meant to be in the source, but is not. An absolute path may be that of a node or an image. */
export function caWarnings(source: BuildSourceFiles, { env = {} }: CommandSettings): string[] {
  const isMissing = (name: string): boolean =>
    /^([^/]|\/app\/)/.test(String(env[name] ?? '')) && pathsIn(source, env[name]).length === 0
  return CA_VARIABLES.filter(isMissing).map(
    (name) =>
      `Warning: ${name} in "build.env" names a file that the build does not get. Put the certificate in the service's folder, and check that no ignore file lists it`,
  )
}

/** Returns the paths in the source that installers read because of a variable, or undefined if a value is unknown. */
export function filesOfVariables(source: BuildSourceFiles, service: CommandSettings): string[] | undefined {
  const { env = {}, variables = [] } = service
  const names = variables.filter((name) => FILE_VARIABLE.test(name) || CA_VARIABLES.includes(name))
  if (names.some((name) => !Object.hasOwn(env, name))) return undefined

  return [...new Set(names.flatMap((name) => pathsIn(source, env[name])))]
}

/** @param value paths from the service's folder, or in a generated image */
function pathsIn({ folder, paths }: BuildSourceFiles, value: string | number | boolean = ''): string[] {
  const words = String(value).match(/\S+/g) ?? []
  return words
    .map((word) => posix.relative('/app', posix.resolve('/app', folder, word)))
    .filter((top) => paths.some((path) => isAtOrBelow(path, top)))
}

/**
 * Returns commands that add certificates to the public ones, and write the script that {@link withCa} runs.
 * @param directory a shell word for where they write
 */
export function trustCommands(files: readonly string[], directory: string, isJava: boolean): string[] {
  const write = (file: string, line: string): string => `echo "${line}" >>${file}`
  const common = [
    `mkdir -p ${directory}`,
    `awk 1 ${files.map(shellWord).join(' ')} >${directory}/private.pem`,
    `cd ${directory}`,
    `{ grep -q 'BEGIN CERTIFICATE' private.pem || ! echo 'Error: the CA in build.env is not a PEM certificate'; }`,
    `{ cat ${PUBLIC_CAS} 2>/dev/null; cat private.pem; } >all.pem`,
    write('apt.conf', String.raw`Acquire::https::CaInfo \"$PWD/all.pem\";`),
    write('env', "export APT_CONFIG='$PWD/apt.conf'"),
    `for name in ${CA_VARIABLES.join(' ')}; do ${write('env', "export $name='$PWD/all.pem'")}; done`,
  ]
  if (!isJava) return [common.join(' && ')]

  // Java reads only its own kind of store, and keytool imports one certificate at a time.
  const options = '-Djavax.net.ssl.trustStore=$PWD/cacerts -Djavax.net.ssl.trustStorePassword=changeit'
  const forJava = [
    `cd ${directory}`,
    `cat "$(java -XshowSettings:properties -version 2>&1 | sed -n 's/^ *java.home = //p')/lib/security/cacerts" >cacerts`,
    `awk '/BEGIN CERTIFICATE/ { file = ++count ".crt" } file { print >file }' private.pem`,
    'for file in *.crt; do keytool -importcert -noprompt -keystore cacerts -storepass changeit -alias $file -file $file || exit; done',
    write('env', String.raw`export JAVA_TOOL_OPTIONS=\"${options} \$JAVA_TOOL_OPTIONS\"`),
  ]
  return [common.join(' && '), forJava.join(' && ')]
}

/** Makes the commands of a program's build trust the CA of `build.env`, if there is one. */
export function trustingCa(
  commands: BuildCommand[],
  source: BuildSourceFiles,
  service: CommandSettings,
): BuildCommand[] {
  const files = caFiles(source, service).map((path) => `./${path}`)
  if (files.length === 0) return commands

  const directory = '"$TMPDIR"/ca'
  const isJava = commands.some(({ line }) => /\b(mvn|gradle)w?\b/.test(line))
  return [
    ...trustCommands(files, directory, isJava).map((line) => ({ line, folder: '' })),
    ...commands.map((command) => ({ ...command, line: withCa(command.line, directory) })),
  ]
}

/** Makes a command trust the certificates of {@link trustCommands}. */
export function withCa(line: string, directory: string): string {
  return `. ${directory}/env; ${line}`
}
