export { createTokenIssuer, type TokenIssuer } from '../auth/token-issuer.ts'
export { createFetchJson } from '../users/oidc/oidc-fetch.ts'
export { createOidc, type Oidc } from '../users/oidc/oidc.ts'
export { createUserServices } from '../users/user-services.ts'
