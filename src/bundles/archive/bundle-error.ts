import { DeployError, type ErrorCode } from '../../base/errors.ts'

/**
 * Creates the error for a rejected bundle or project folder.
 * @param reason machine-readable name of the problem, exposed in `details`
 * @param entry path inside the bundle or folder; undefined for the bundle as a whole
 * @param sentence the problem and its fix, worded to follow the entry's name
 */
export function bundleError(
  code: Extract<ErrorCode, `P2P_BUNDLE_${string}`>,
  reason: string,
  entry: string | undefined,
  sentence: string,
  options?: { cause?: unknown },
): DeployError {
  const details = entry === undefined ? { reason } : { reason, entry: displayText(entry) }
  const subject = entry === undefined ? 'The bundle' : displayText(entry)
  return new DeployError(code, `${subject} ${toPrintable(sentence)}`, details, options)
}

/** Creates the error for a folder that cannot be packed. The message is `entry` followed by `sentence`. */
export function invalidFolder(
  reason: string,
  entry: string | undefined,
  sentence: string,
  cause?: unknown,
): DeployError {
  return bundleError('P2P_BUNDLE_FOLDER_INVALID', reason, entry, sentence, cause === undefined ? undefined : { cause })
}

/** Creates the error for a source folder that cannot be built. The sentence gets a full stop. */
export function unbuildableError(entry: string, sentence: string): DeployError {
  return invalidFolder('build', entry, `${sentence}.`)
}

export function damagedError(
  reason: string,
  entry: string | undefined,
  sentence: string,
  options?: ErrorOptions,
): DeployError {
  return bundleError('P2P_BUNDLE_DAMAGED', reason, entry, `${sentence} Fetch or pack it again.`, options)
}

export function tooLargeError(reason: string, entry: string | undefined, sentence: string): DeployError {
  return bundleError(
    'P2P_BUNDLE_TOO_LARGE',
    reason,
    entry,
    `${sentence} Exclude files that the service does not need, or set "build: true", so that a node installs its packages.`,
  )
}

/** Like {@link tooLargeError}, for a user who is packing a folder. */
export function tooLargeToPackError(reason: string, entry: string | undefined, sentence: string): DeployError {
  const fix = 'Exclude unneeded files with "files" in manifest.json.'
  return bundleError('P2P_BUNDLE_TOO_LARGE', reason, entry, `${sentence} ${fix}`)
}

const SHOWN_CHARACTERS_MAX = 300

/** Makes an untrusted name safe to print by quoting, escaping and truncating it. */
export function displayText(name: string): string {
  const text = toPrintable(JSON.stringify(name))
  return text.length > SHOWN_CHARACTERS_MAX ? `${text.slice(0, SHOWN_CHARACTERS_MAX)}…"` : text
}

/** Escapes control and invisible characters, which could otherwise move the cursor or hide text. */
function toPrintable(text: string): string {
  return text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/gu, (character) => {
    return `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`
  })
}
