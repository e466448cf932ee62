import type { AcmeAdmin, AcmeCredentialFacts } from '../contract/acme.ts'
import { ACME_CREDENTIAL } from '../../base/services/bounds.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { PkiError } from '../../base/errors.ts'
import type { AcmeContext } from './acme-context.ts'
import type { StoredCredential } from './acme-records.ts'

const CREDENTIALS_MAX = 1_000
const KEY_BYTES = 32
const { usesMax, namesMax, labelLengthMax, ttlSMin, ttlSMax } = ACME_CREDENTIAL

/** Manages external account binding credentials, which control who may create an account (RFC 8555 section 7.3.4). */
export function createAcmeCredentials(context: AcmeContext): AcmeAdmin {
  const { records, random, clock, log } = context
  type Options = Parameters<AcmeAdmin['createCredential']>[0]
  const create = async (options: Options, names: string[]): ReturnType<AcmeAdmin['createCredential']> => {
    if ((await records.credentials()).length >= CREDENTIALS_MAX) {
      throw new PkiError(
        'P2P_PKI_BUSY',
        `The limit of ${CREDENTIALS_MAX} ACME credentials has been reached. Revoke unused credentials first`,
      )
    }
    const nowMs = clock.wallMs()
    const facts: AcmeCredentialFacts = {
      kid: context.newId(),
      label: options.label,
      names,
      uses_left: options.uses,
      created_at_ms: nowMs,
      expires_at_ms: nowMs + options.ttlMs,
    }
    const hmacKey = toBase64Url(random.bytes(KEY_BYTES))
    await records.putCredential({ ...facts, hmac_key: hmacKey })
    log.info('ACME credential created', { kid: facts.kid, label: facts.label, names })
    return { hmac_key: hmacKey, facts }
  }
  let lastCreation: Promise<unknown> = Promise.resolve()
  return {
    async createCredential(options) {
      const names = checkOptions(context, options)
      // Serialised, so that concurrent calls cannot exceed the limit.
      const created = lastCreation.then(() => create(options, names))
      lastCreation = created.catch(() => {})
      return created
    },
    async listCredentials() {
      return (await records.credentials()).map(factsOf)
    },
    async revokeCredential(kid) {
      if (!(await records.credential(kid))) {
        throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', `ACME credential ${kid} not found`, { kid })
      }
      await records.revokeCredential(kid)
      log.warning('ACME credential and its accounts revoked', { kid })
    },
  }
}

function checkOptions(
  { names: rules }: AcmeContext,
  { label, names, uses, ttlMs }: Parameters<AcmeAdmin['createCredential']>[0],
): string[] {
  if (label === '' || label.length > labelLengthMax)
    throw invalid(`The label must be 1 to ${labelLengthMax} characters long`)
  if (!Number.isInteger(uses) || uses < 1 || uses > usesMax)
    throw invalid(`The number of uses must be between 1 and ${usesMax}`)
  if (!(ttlMs >= ttlSMin * 1_000 && ttlMs <= ttlSMax * 1_000))
    throw invalid(`The credential lifetime must be between 1 minute and ${ttlSMax / 86_400} days`)
  if (names.length > namesMax) throw invalid(`A credential can have at most ${namesMax} names`)
  return names.map((text) => {
    const name = rules.canonicalAddress(text) ?? text.toLowerCase()
    const plain = name.startsWith('*.') ? name.slice(2) : name
    if (rules.canonicalAddress(plain) === undefined && !rules.isHostName(plain)) {
      throw invalid(`Invalid name "${text}": expected a hostname, a wildcard such as *.example.com, or an IP address`)
    }
    return name
  })
}

function factsOf({ hmac_key: _key, is_revoked: _revoked, ...facts }: StoredCredential): AcmeCredentialFacts {
  return facts
}

function invalid(message: string): PkiError {
  return new PkiError('P2P_RPC_INVALID_PARAMS', message)
}
