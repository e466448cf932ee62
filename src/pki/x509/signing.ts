// The X.509 library uses dependency injection, so the metadata API must be loaded first.
import 'reflect-metadata'
import { createHash, createPublicKey, webcrypto } from 'node:crypto'
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  CRLDistributionPointsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  type Name,
  Pkcs10CertificateRequest,
  Pkcs10CertificateRequestGenerator,
  PublicKey,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509'
import { messageOf, PkiError } from '../../base/errors.ts'
import type { CaMaterial, Validity } from './ca-material.ts'
import { type CrlUrl, crlUrlsOf } from './crl-url.ts'
import { fromPem, toPem } from './pem.ts'
import { type CertificateSigningRequest, CSR_PEM_CHARACTERS_MAX, invalidCsrError } from './read-csr.ts'

/*
 * Creates all certificates other than node certificates, using @peculiar/x509. Load this file lazily with `import()`: the library costs 0.1 s
 * and 20 MB, and a coordinator that starts from an existing vault does not need it.
 */

const P256 = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const
/** CSR parser limits. A P-256 request has about 20 ASN.1 nodes; the rest is headroom for requested extensions. */
const CSR_LIMITS = { berOptions: { maxDepth: 32, maxNodes: 1_000, maxContentLength: CSR_PEM_CHARACTERS_MAX } }

/** A CA ready to sign. */
export interface Signer {
  certificatePem: string
  subject: Name
  /** Subject key identifier, hex. */
  keyId: string
  key: webcrypto.CryptoKey
}

/**
 * A request for a server certificate. The requested names are compared with the validated names, and only validated names are written into the
 * certificate.
 */
export interface ServerSigningRequest extends CertificateSigningRequest {
  dnsNames: string[]
  ipAddresses: string[]
}

/**
 * Validates a CSR from an application that is not a node. Unlike `readCsr`, this function accepts RSA keys of 2048 to 4096 bits as well, and
 * reads the names from the SAN extension and the common name. It rejects a CSR that asks for anything that our server certificates do not
 * include.
 * @throws {PkiError} P2P_PKI_CSR_REJECTED
 */
export async function readServerCsr(der: Uint8Array): Promise<ServerSigningRequest> {
  if (der.length > CSR_PEM_CHARACTERS_MAX) throw invalidCsrError(`it is longer than ${CSR_PEM_CHARACTERS_MAX} bytes`)
  try {
    const request = new Pkcs10CertificateRequest(der as Uint8Array<ArrayBuffer>, CSR_LIMITS)
    checkServerKey(new Uint8Array(request.publicKey.rawData))
    if (!(await request.verify())) throw invalidCsrError('its signature does not match its key')
    const publicKeyDer = new Uint8Array(request.publicKey.rawData)
    for (const extension of request.extensions) checkRequestedExtension(extension)
    const extension = request.extensions.find((candidate) => candidate instanceof SubjectAlternativeNameExtension)
    const names = extension?.names.items ?? []
    const foreign = names.find(({ type }) => type !== 'dns' && type !== 'ip')
    if (foreign)
      throw invalidCsrError(
        `it requests a name of type ${foreign.type}, but only DNS names and IP addresses are supported`,
      )
    const ofType = (requested: string): string[] =>
      names.filter(({ type }) => type === requested).map(({ value }) => value.toLowerCase())
    const commonNames = request.subjectName.getField('CN').map((name) => name.toLowerCase())
    const ipAddresses = ofType('ip')
    const dnsNames = new Set([...ofType('dns'), ...commonNames.filter((name) => !ipAddresses.includes(name))])
    return { der, publicKeyDer, keyFingerprint: keyIdOf(publicKeyDer), dnsNames: [...dnsNames], ipAddresses }
  } catch (error) {
    throw error instanceof PkiError ? error : invalidCsrError(messageOf(error))
  }
}

/** Key usages that tools commonly request for a TLS server. The certificate includes only those that apply to its key type. */
const SERVER_USAGES =
  KeyUsageFlags.digitalSignature |
  KeyUsageFlags.nonRepudiation |
  KeyUsageFlags.keyEncipherment |
  KeyUsageFlags.keyAgreement

/**
 * Rejects an extension that the certificate would not include (RFC 8555 section 7.4). Otherwise the owner would only find out when a
 * connection fails.
 * @throws {PkiError} P2P_PKI_CSR_REJECTED
 */
function checkRequestedExtension(extension: Extension): void {
  const isGranted =
    extension instanceof SubjectAlternativeNameExtension ||
    extension instanceof SubjectKeyIdentifierExtension ||
    (extension instanceof BasicConstraintsExtension && !extension.ca) ||
    (extension instanceof KeyUsagesExtension && (extension.usages & ~SERVER_USAGES) === 0) ||
    (extension instanceof ExtendedKeyUsageExtension &&
      extension.usages.every((usage) => usage === ExtendedKeyUsage.serverAuth))
  if (isGranted) return
  const name = EXTENSION_NAMES[extension.type] ?? `the extension ${extension.type}`
  throw invalidCsrError(
    `it requests ${name}, but this CA only issues plain TLS server certificates. Remove that extension from the request`,
  )
}

/** Descriptions of commonly requested extensions, by OID. */
const EXTENSION_NAMES: Readonly<Record<string, string>> = {
  '2.5.29.15': 'a key usage that a server does not need',
  '2.5.29.19': 'a CA certificate',
  '2.5.29.37': 'an extended key usage other than serverAuth',
  '1.3.6.1.5.5.7.1.24': 'OCSP must-staple',
}

const RSA_BITS = { min: 2_048, max: 4_096 } as const

function checkServerKey(publicKeyDer: Uint8Array): void {
  const key = createPublicKey({ key: Buffer.from(publicKeyDer), format: 'der', type: 'spki' })
  const { modulusLength = 0, namedCurve, publicExponent = 0n } = key.asymmetricKeyDetails ?? {}
  if (key.asymmetricKeyType === 'ec' && (namedCurve === 'prime256v1' || namedCurve === 'secp384r1')) return
  const isSound = modulusLength >= RSA_BITS.min && modulusLength <= RSA_BITS.max && publicExponent >= 65_537n
  if (key.asymmetricKeyType === 'rsa' && isSound) return
  const shown = namedCurve ?? `${key.asymmetricKeyType} ${modulusLength || ''}`.trim()
  throw invalidCsrError(`its key is ${shown}; use an EC key on P-256 or P-384, or RSA with 2048 to 4096 bits`)
}

/** Creates a self-signed root, which may sign only issuing CAs (pathLen 1). @param crlUrl base URL of the CRLs, without the issuer */
export async function createRoot(
  commonName: string,
  serial: string,
  validity: Validity,
  crlUrl?: string,
): Promise<CaMaterial> {
  const keys = await webcrypto.subtle.generateKey(P256, true, ['sign', 'verify'])
  const keyId = keyIdOf(await spkiOf(keys.publicKey))
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: [{ CN: [commonName] }],
    ...certificateTimes(validity),
    serialNumber: serial,
    signingAlgorithm: P256,
    keys,
    extensions: [...caExtensions(1), new SubjectKeyIdentifierExtension(keyId), ...distributionPoint(crlUrl, keyId)],
  })
  return { certificatePem: pemOf(certificate.rawData), keyPem: await exportKey(keys.privateKey) }
}

/** Creates an issuing CA under the root, which may sign only leaf certificates and the CRL (pathLen 0). @param crlUrl as for the root */
export async function createIssuing(
  root: Signer,
  commonName: string,
  serial: string,
  validity: Validity,
  crlUrl?: string,
): Promise<CaMaterial> {
  const keys = await webcrypto.subtle.generateKey(P256, true, ['sign', 'verify'])
  const certificate = await X509CertificateGenerator.create({
    subject: [{ CN: [commonName] }],
    issuer: root.subject,
    ...certificateTimes(validity),
    serialNumber: serial,
    signingAlgorithm: P256,
    publicKey: keys.publicKey,
    signingKey: root.key,
    extensions: [
      ...caExtensions(0),
      ...keyIdentifiers(await spkiOf(keys.publicKey), root),
      ...distributionPoint(crlUrl, root.keyId),
    ],
  })
  return { certificatePem: pemOf(certificate.rawData), keyPem: await exportKey(keys.privateKey) }
}

/**
 * Signs the key of a new root with the old root ("new with old", RFC 4210 section 4.4), and returns the PEM certificate. Both roots have the
 * same name, so the certificate is self-issued and does not count against the old root's path length (RFC 5280 section 4.2.1.9).
 */
export async function signLink(
  old: Signer,
  next: Signer,
  serial: string,
  validity: Validity,
  crlUrl?: string,
): Promise<string> {
  const certificate = new X509Certificate(next.certificatePem)
  const publicKeyDer = new Uint8Array(certificate.publicKey.rawData)
  const link = await X509CertificateGenerator.create({
    subject: next.subject,
    issuer: old.subject,
    ...certificateTimes(validity),
    serialNumber: serial,
    signingAlgorithm: P256,
    publicKey: certificate.publicKey,
    signingKey: old.key,
    extensions: [...caExtensions(1), ...keyIdentifiers(publicKeyDer, old), ...distributionPoint(crlUrl, old.keyId)],
  })
  return pemOf(link.rawData)
}

/** Reads a stored CA, so that it can sign. */
export async function loadSigner(material: CaMaterial): Promise<Signer> {
  const der = fromPem('PRIVATE KEY', material.keyPem)
  if (!der) throw new PkiError('P2P_STORAGE_DAMAGED', "The certificate authority's stored key is not valid PEM")
  const certificate = new X509Certificate(material.certificatePem)
  return {
    certificatePem: material.certificatePem,
    subject: certificate.subjectName,
    keyId: keyIdOf(new Uint8Array(certificate.publicKey.rawData)),
    key: await webcrypto.subtle.importKey('pkcs8', der as Uint8Array<ArrayBuffer>, P256, false, ['sign']),
  }
}

/**
 * Signs a certificate for a server that is not a node. Nodes never accept it as a cluster member's certificate. With `gatewayId`, it
 * identifies a gateway, which uses it to open tunnels.
 * @returns the PEM leaf certificate, without its chain
 */
export async function signServerLeaf(
  issuing: Signer,
  leaf: {
    publicKeyDer: Uint8Array
    dnsNames: readonly string[]
    ipAddresses: readonly string[]
    gatewayId?: string | undefined
    serial: string
    validity: Validity
    /** Base URL of the CRLs, without the issuer parameter. */
    crlUrl: CrlUrl
  },
): Promise<string> {
  const names = [
    ...leaf.dnsNames.map((value) => ({ type: 'dns' as const, value })),
    ...leaf.ipAddresses.map((value) => ({ type: 'ip' as const, value })),
    ...(leaf.gatewayId === undefined ? [] : [{ type: 'url' as const, value: leaf.gatewayId }]),
  ]
  const certificate = await X509CertificateGenerator.create({
    subject: [],
    issuer: issuing.subject,
    ...certificateTimes(leaf.validity),
    serialNumber: leaf.serial,
    signingAlgorithm: P256,
    publicKey: new PublicKey(leaf.publicKeyDer as Uint8Array<ArrayBuffer>),
    signingKey: issuing.key,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      keyUsages(leaf.publicKeyDer),
      new ExtendedKeyUsageExtension([
        ExtendedKeyUsage.serverAuth,
        ...(leaf.gatewayId === undefined ? [] : [ExtendedKeyUsage.clientAuth]),
      ]),
      // Critical, because the subject is empty (RFC 5280 section 4.2.1.6).
      new SubjectAlternativeNameExtension(names, true),
      ...keyIdentifiers(leaf.publicKeyDer, issuing),
      ...distributionPoint(leaf.crlUrl, issuing.keyId),
    ],
  })
  return pemOf(certificate.rawData)
}

/** Generates a key and a CSR for a server certificate with this name. */
export async function createServerCsr(name: string): Promise<{ csr: Uint8Array; keyPem: string }> {
  const keys = await webcrypto.subtle.generateKey(P256, true, ['sign', 'verify'])
  const request = await Pkcs10CertificateRequestGenerator.create({
    name: [],
    keys,
    signingAlgorithm: P256,
    extensions: [new SubjectAlternativeNameExtension([{ type: 'dns', value: name }])],
  })
  return { csr: new Uint8Array(request.rawData), keyPem: await exportKey(keys.privateKey) }
}

/**
 * Returns the key usages. An EC key is only used for signing (RFC 8813 section 3). An RSA key is also used for decryption, for clients that do
 * not support ephemeral key exchange.
 */
function keyUsages(publicKeyDer: Uint8Array): KeyUsagesExtension {
  const { asymmetricKeyType } = createPublicKey({ key: Buffer.from(publicKeyDer), format: 'der', type: 'spki' })
  const { digitalSignature, keyEncipherment } = KeyUsageFlags
  if (asymmetricKeyType === 'rsa') return new KeyUsagesExtension(digitalSignature | keyEncipherment, true)
  return new KeyUsagesExtension(digitalSignature, true)
}

function caExtensions(pathLength: number): Extension[] {
  return [
    new BasicConstraintsExtension(true, pathLength, true),
    new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
  ]
}

function distributionPoint(crlUrl: CrlUrl, issuerId: string): Extension[] {
  return crlUrl === undefined ? [] : [new CRLDistributionPointsExtension(crlUrlsOf(crlUrl, issuerId))]
}

function keyIdentifiers(publicKeyDer: Uint8Array, issuer: Signer): Extension[] {
  return [new SubjectKeyIdentifierExtension(keyIdOf(publicKeyDer)), new AuthorityKeyIdentifierExtension(issuer.keyId)]
}

/** Returns the key identifier: SHA-256 of the SubjectPublicKeyInfo (RFC 7093 section 2, method 4). This is also the fingerprint shown to users. */
function keyIdOf(publicKeyDer: Uint8Array): string {
  return createHash('sha256').update(publicKeyDer).digest('hex')
}

async function spkiOf(publicKey: webcrypto.CryptoKey): Promise<Uint8Array> {
  return new Uint8Array(await webcrypto.subtle.exportKey('spki', publicKey))
}

function certificateTimes(validity: Validity): { notBefore: Date; notAfter: Date } {
  return { notBefore: new Date(validity.notBeforeMs), notAfter: new Date(validity.notAfterMs) }
}

async function exportKey(key: webcrypto.CryptoKey): Promise<string> {
  return toPem('PRIVATE KEY', new Uint8Array(await webcrypto.subtle.exportKey('pkcs8', key)))
}

function pemOf(der: ArrayBuffer): string {
  return toPem('CERTIFICATE', new Uint8Array(der))
}
