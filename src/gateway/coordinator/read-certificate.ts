import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'
import { messageOf, RpcError } from '../../base/errors.ts'

/** A validated custom certificate, with its chain in the order that TLS requires (RFC 8446 section 4.4.2). */
export interface ReadCertificate {
  /** Hostnames that it covers, such as `shop.example` or `*.shop.example`. */
  names: string[]
  chainPem: string
  keyPem: string
  /** Name of the issuing CA. */
  issuer: string
  endsMs: number
  /** Why browsers may reject the certificate. */
  warning?: string
}

/**
 * Parses a certificate and key in the forms that CAs and their tools produce. Accepts a chain in any order, the root or key in the same file,
 * surrounding text, a byte order mark and CRLF line endings.
 * @throws {RpcError} P2P_GATEWAY_CERTIFICATE_INVALID with the cause and a fix
 */
export function readCustomCertificate(certificateText: string, keyText: string, nowMs: number): ReadCertificate {
  const certificates = readCertificates(certificateText)
  const key = readKey(keyText)
  const leaf = certificates.find((each) => each.checkPrivateKey(key))
  if (!leaf)
    throw invalid('The key does not match the certificate. Use the key that the certificate was requested with')
  const names = namesOf(leaf)
  if (names.length === 0) throw invalid('The certificate has no DNS names, so browsers would reject it')
  const fromMs = leaf.validFromDate.getTime()
  const endsMs = leaf.validToDate.getTime()
  if (endsMs <= nowMs) throw invalid(`The certificate expired on ${leaf.validTo}. Obtain a new certificate`)
  if (fromMs > nowMs) throw invalid(`The certificate is not valid until ${leaf.validFrom}. Check this machine's clock`)
  const chain = chainOf(leaf, certificates)
  const chainPem = chain.map((each) => each.toString()).join('')
  const keyPem = key.export({ format: 'pem', type: 'pkcs8' }) as string
  try {
    createSecureContext({ cert: chainPem, key: keyPem })
  } catch (error) {
    throw invalid(`The certificate cannot be used for TLS: ${messageOf(error)}`)
  }
  const isAlone = certificates.length === 1 && !leaf.checkIssued(leaf)
  return {
    names,
    chainPem,
    keyPem,
    issuer: /^(?:O|CN)=(.+)$/m.exec(leaf.issuer)?.[1] ?? leaf.issuer,
    endsMs,
    ...(isAlone && {
      warning:
        'The file has no intermediate certificates, so some browsers will reject it. Use the file with the full chain',
    }),
  }
}

/** Whether a certificate for these names covers a host. A wildcard matches exactly one label. */
export function covers(names: readonly string[], host: string): boolean {
  return names.includes(host) || names.includes(`*${host.slice(host.indexOf('.'))}`)
}

function readCertificates(text: string): X509Certificate[] {
  const blocks = text.match(
    /-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----[^-]+-----END (?:X509 |TRUSTED )?CERTIFICATE-----/g,
  )
  if (!blocks) {
    const remedy =
      'openssl x509 -inform der -in FILE -out cert.pem, or for .pfx and .p12: openssl pkcs12 -in FILE -nodes -out all.pem'
    throw invalid(`The file contains no PEM certificate ("-----BEGIN CERTIFICATE-----"). To convert it: ${remedy}`)
  }
  return blocks.map((block, at) => {
    try {
      return new X509Certificate(block.replace(/X509 |TRUSTED /g, ''))
    } catch {
      throw invalid(`Certificate ${at + 1} in the file is corrupt. Check that it was copied completely`)
    }
  })
}

function readKey(text: string): KeyObject {
  const [block] = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^]+?-----END [A-Z ]*PRIVATE KEY-----/.exec(text) ?? []
  if (block === undefined) throw invalid('The file contains no PEM private key ("-----BEGIN PRIVATE KEY-----")')
  if (/ENCRYPTED/.test(block)) {
    throw invalid('The key is password-protected. To create a decrypted copy: openssl pkey -in KEY -out unlocked.pem')
  }
  try {
    return createPrivateKey(block)
  } catch {
    throw invalid('The key is corrupt. Check that it was copied completely')
  }
}

/** Returns the leaf followed by each issuer. The root is omitted, because browsers either have it already or do not trust it. */
function chainOf(leaf: X509Certificate, provided: readonly X509Certificate[]): X509Certificate[] {
  const chain = [leaf]
  for (let last = leaf; chain.length <= provided.length; ) {
    const issuer = provided.find((each) => !chain.includes(each) && last.checkIssued(each) && !each.checkIssued(each))
    if (!issuer) break
    chain.push(issuer)
    last = issuer
  }
  return chain
}

function namesOf({ subjectAltName = '' }: X509Certificate): string[] {
  return [...subjectAltName.matchAll(/DNS:([^,"\s]+)/g)].map(([, name]) => (name as string).toLowerCase())
}

function invalid(message: string): RpcError {
  return new RpcError('P2P_GATEWAY_CERTIFICATE_INVALID', message)
}
