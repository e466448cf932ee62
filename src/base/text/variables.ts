/* Rules for the environment variables of a service. The dashboard imports this module, so it must not depend on Node.js. */

/** A name that shells and every operating system accept. */
export const VARIABLE_NAME = /^(?!__proto__$)[A-Za-z_]\w{0,127}$/
export const VARIABLE_NAME_RULE = 'must be up to 128 letters, digits or "_", not starting with a digit'
/** Maximum length of one value. */
export const VARIABLE_CHARACTERS_MAX = 32_768

/** Words that mark a variable as a credential when they end its name. */
const SECRET_NAME =
  /(^|_)(SECRET|TOKEN|PASS|PASSWD|PASSPHRASE|CREDENTIALS?|(SECRET|PRIVATE|API|ACCESS|MASTER|APP|ENCRYPTION|SIGNING)_?KEY(_BASE)?)$|PASSWORD$/i
/** A URL with a password, a private key, or a token with a well-known prefix. */
const SECRET_VALUE =
  /:\/\/[^\s/:@]{0,256}:[^\s/@]{1,256}@|PRIVATE KEY-----|\b(password|pwd)=[^\s;&]|^(sk_live_|sk-|gh[pousr]_|github_pat_|glpat-|xox[abp]-)[\w-]{8}/i

/** Frameworks send variables with these prefixes to every browser. */
const PUBLIC_NAME = /^(VITE|REACT_APP|VUE_APP|NG_APP|GATSBY|STORYBOOK|((NEXT|NUXT|EXPO)_)?PUBLIC)_/

/** Whether a variable is meant for browsers. */
export function isPublicName(name: string): boolean {
  return PUBLIC_NAME.test(name)
}

/** Whether only a build can put a variable into pages. Nuxt reads its own at start, and `PUBLIC_KEY` may be anyone's. */
export function isBuildTimeName(name: string): boolean {
  return isPublicName(name) && !/^(NUXT_)?PUBLIC_/.test(name)
}

/** Whether a variable probably holds a credential. Under a public name, only the value itself can show that. */
export function looksLikeSecret(name: string, value: string): boolean {
  if (value === '' || value.includes('{secret:') || /^\{file:[\w.-]+\}$/.test(value)) return false
  return (SECRET_NAME.test(name) && !isPublicName(name)) || SECRET_VALUE.test(value)
}

/**
 * Returns the value with which a deployment's variable takes the deployment's secret of the same name. A rollback writes it for a variable
 * that has since become a secret, because the earlier bundle does not know that secret.
 */
export function secretReference(name: string): string {
  return `{secret:${name}}`
}

/** Drops the line break that ends a value which was typed or pasted, unless it has several lines. OpenSSH rejects a key without it. */
export function typedValue(text: string): string {
  const line = withoutFinalNewline(text)
  return line.trim().includes('\n') ? text : line
}

export function withoutFinalNewline(text: string): string {
  return text.replace(/\r?\n$/, '')
}
