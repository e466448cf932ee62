import { errorLines, withError } from '../../base/services/error-lines.ts'

/** Maven and Composer print about ten lines of advice after the cause. */
const CLOSING_LINES = 15

/** Each fix, after the error that calls for it. */
const FIXES: readonly [RegExp, fix: string][] = [
  // pip ends this one as if the package did not exist.
  [
    /CERTIFICATE_VERIFY_FAILED|UnknownIssuer|SELF_SIGNED_CERT|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|signed by unknown authority|PKIX path building failed|certificate issuer is unknown/,
    'If the registry has a private CA, commit its certificate and set SSL_CERT_FILE to that path in "build.env"',
  ],
  [/\bERESOLVE\b|ResolutionImpossible/, 'Choose versions of these packages that accept each other'],
  [
    /No matching distribution found|Could not find gem|could not be found in any version|No releases available for package|Could not resolve (dependencies|all files)|npm error (code E404|code ETARGET|404 |notarget )|ERR_PNPM_(FETCH_404|NO_MATCHING)/,
    "Correct the package's name or version. If both are right, check that the node can reach the package's registry",
  ],
  [
    /\.go:\d+: running "[\w-]+": exec: .*not found/,
    'Declare that generator in go.mod with "go get -tool PACKAGE", or commit its output',
  ],
  [
    /no required module provides package|package \S+ is not in std|pattern \S+: (no matching files|cannot embed)/,
    'If that is generated, and git ignores it, add a //go:generate line for it or run its generator in "build.command"',
  ],
  [/JavaScript heap out of memory/, 'Set NODE_OPTIONS to --max-old-space-size=MEGABYTES in "build.env"'],
]

/** How package managers say that a lock file is out of date. */
export const STALE_LOCK =
  /are in sync|from lock file|OUTDATED_LOCKFILE|LOCKFILE_CONFIG_MISMATCH|lockfile (?:.* )?(?:needs to be updated|would have been modified|had changes|can't be updated)|changed significantly|lock(?: ?file)? .*(?:not up to date|out.of.date|match)|(?:in|by) the lock file|deployment mode|missing go\.sum entry|updates to go\.mod needed/i

/**
 * Describes a failed command of a build: its own error, and then a fix only if the output calls for one.
 * @param fixes these take precedence over the general ones
 */
export function buildFailure(
  failure: string,
  output: readonly string[],
  fixes: readonly [RegExp, fix: string | undefined][],
): string {
  const evidence = [failure, ...errorLines(output), ...output.slice(-CLOSING_LINES)].join('\n')
  const [, fix] = [...fixes, ...FIXES].find(([pattern, text]) => text && pattern.test(evidence)) ?? []
  return [withError(failure, output), fix ?? addonFix(output)].filter(Boolean).join('. ')
}

/** Returns the package whose native addon did not compile. */
export function failedAddon(output: readonly string[]): string | undefined {
  return output.map((line) => /gyp ERR! cwd \S*node_modules\/((?:@[\w.-]+\/)?[\w.-]+)/.exec(line)?.[1]).find(Boolean)
}

/** Names a native addon that uses parts of V8 which this version of Node.js lacks. */
function addonFix(output: readonly string[]): string | undefined {
  const find = (pattern: RegExp): string | undefined => output.map((line) => pattern.exec(line)?.[1]).find(Boolean)
  const name = failedAddon(output)
  const version = find(/gyp ERR! node -v v(\d+)/)
  const isOfV8 = output.some((line) => line.includes(' error: ') && /\b(?:v8|Nan)\b|\/(?:nan|v8)[\w-]*\.h:/.test(line))
  if (!name || !version || !isOfV8) return undefined
  return `The native addon ${name} does not compile on Node.js ${version}. Upgrade or replace that package, or write the version of Node.js that the app was developed with in .node-version`
}
