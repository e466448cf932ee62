/* These are apart from signing.ts, so that the package's type declarations do not need its library. */

export interface Validity {
  notBeforeMs: number
  notAfterMs: number
}

/** The stored form of a CA: its certificate and private key in PEM format. */
export interface CaMaterial {
  certificatePem: string
  keyPem: string
}
