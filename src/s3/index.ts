export { readBody, type S3Content, sendRequest } from './send-request.ts'
export { encodeKey, encodeQuery, signedValue, signHeaders } from './signature.ts'
export { xmlRoot, xmlValues } from './xml.ts'
