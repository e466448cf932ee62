import { REDACTED, redactSecrets } from './redact-secrets.ts'

/** The end of the name of an option or variable that holds a credential. */
const NAME = String.raw`(?:pass(?:word|wd|phrase)?|pwd|secret|token|auth|(?:api|access|secret|private)[-_]?key)`
/** A value in a script. A reference such as `"$PASSWORD"` reveals nothing and is kept. */
const VALUE = String.raw`(?!"?\$[A-Za-z_{(])(?:"[^"]*"?|'[^']*'?|[^\s\0"';&|]+)`
/** Separates the arguments while they are searched, because an argument can contain spaces. */
const SEPARATOR = '\0'

/** What precedes a credential in an argument or a script. */
const BEFORE_CREDENTIAL = [
  new RegExp(`${NAME}=`, 'i'),
  new RegExp(String.raw`[\s\0](?!--no-)--?[\w-]{0,64}${NAME}[ \0](?!-)`, 'i'),
  /\b(?:mysql|mariadb)[^;|&]{0,512}?[ \0]-p/,
  /\b(?:mongo\w*|sshpass|login)\b[^;|&]{0,512}?[ \0]-p[ \0]?/,
  /\b(?:redis|valkey)-cli\b[^;|&]{0,512}?[ \0](?:-a|AUTH|auth)[ \0]/,
  /\bcurl\b[^;|&]{0,512}?[ \0](?:-u|--user)[ \0=]?[^\s\0:]{0,128}:/,
  /\b(?:password|identified(?: with \w+)? by) (?=['"])/i,
  new RegExp(String.raw`${NAME}["']?: ?(?=["'])`, 'i'),
  /\b(?:authorization: ?(?:\w+ )?|[\w-]{0,32}(?:api-key|token): )/i,
].map(({ source, flags }) => new RegExp(`(${source})${VALUE}`, `g${flags}`))

/** An argument that is a credential up to its end, even if it contains spaces or quotes. */
const WHOLE_ARGUMENT = new RegExp(
  String.raw`((?<!\0-[a-z]?c)\0[\w-]{0,64}${NAME}=|\0(?!--no-)--?[\w-]{0,64}${NAME}\0(?!-))(?!"?\$[A-Za-z_{(])[^\0]+`,
  'gi',
)

/** Formats a command for the audit log, without the passwords that can be recognised by an option, a variable's name or their format. */
export function redactCommand(words: readonly string[]): string {
  const line = words.map(redactSecrets).join(SEPARATOR)
  return [WHOLE_ARGUMENT, ...BEFORE_CREDENTIAL]
    .reduce((rest, pattern) => rest.replace(pattern, `$1${REDACTED}`), line)
    .replaceAll(SEPARATOR, ' ')
}
