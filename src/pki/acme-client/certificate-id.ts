import { X509Certificate } from 'node:crypto'
import { toBase64Url, toHex } from '../../base/bytes.ts'
import { DER, type DerElement, readDer } from '../../base/der.ts'

/** OID 2.5.29.35. */
const AUTHORITY_KEY_IDENTIFIER = '551d23'
const KEY_IDENTIFIER_TAG = 0x80

/**
 * Returns the ID used to request renewal information for the first certificate in a chain (RFC 9773 section 4.1).
 * @returns undefined if the certificate has no authority key identifier
 */
export function certificateId(chainPem: string): string | undefined {
  const [certificate] = readDer(new X509Certificate(chainPem).raw)
  const fields = childrenOf(childrenOf(certificate)[0])
  const serial = fields.find(({ tag }) => tag === DER.integer)
  const [extensions] = childrenOf(fields.find(({ tag }) => tag === DER.context3))
  const extension = childrenOf(extensions)
    .map(childrenOf)
    .find(([oid]) => oid && toHex(oid.contents) === AUTHORITY_KEY_IDENTIFIER)
  const keyId = childrenOf(childrenOf(extension?.at(-1))[0]).find(({ tag }) => tag === KEY_IDENTIFIER_TAG)
  return keyId && serial && `${toBase64Url(keyId.contents)}.${toBase64Url(serial.contents)}`
}

function childrenOf(element: DerElement | undefined): DerElement[] {
  return element ? readDer(element.contents) : []
}
