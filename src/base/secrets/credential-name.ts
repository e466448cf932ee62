/* The dashboard also uses these rules to pack folders, so this file must not depend on Node.js. */

/** Names of files that hold credentials. Deliberately does not match every `*.env` file, because 3D engines use that extension for textures. */
const CREDENTIAL_NAME = new RegExp(
  `^(${[
    '\\.(env|env\\..+|envrc|npmrc|yarnrc\\.yml|netrc|pgpass|pypirc|s3cfg|my\\.cnf|vault-token|\\w+_history)',
    '\\.(aws|azure|docker|gnupg|kube|ssh)',
    '\\.?(prod|production|stage|staging|dev|development|local|secrets?)\\.env',
    'id_(rsa|dsa|ecdsa|ed25519)(_sk)?',
    'service[-_]?account([-_]?key)?\\.json|.+-firebase-adminsdk-.+\\.json|client_secret.*\\.json',
    '.+\\.tfstate(\\.backup)?',
  ].join('|')})$`,
  'i',
)

/** Whether a file or folder with this name almost always holds credentials. */
export function isCredentialName(name: string): boolean {
  return CREDENTIAL_NAME.test(name)
}
