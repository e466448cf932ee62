/* Uses the AWS SDK as an app would, with nothing but the variables of the key `s3`. Usage: client.cjs COMMAND ARGUMENT... */
const assert = require('node:assert/strict')
const { randomBytes } = require('node:crypto')
const sdk = require('@aws-sdk/client-s3')
const { Upload } = require('@aws-sdk/lib-storage')
const { getSignedUrl } = require('@aws-sdk/s3-request-presigner')

const s3 = new sdk.S3()
const Bucket = process.env.AWS_BUCKET

async function read(Key) {
  const { Body } = await s3.getObject({ Bucket, Key })
  return Buffer.from(await Body.transformToByteArray())
}

const commands = {
  async put(...keys) {
    for (const Key of keys) {
      await s3.putObject({ Bucket, Key, Body: Key })
      assert.equal(String(await read(Key)), Key)
    }
  },
  async multipart(Key, megabytes) {
    const Body = randomBytes(megabytes * 2 ** 20)
    await new Upload({ client: s3, params: { Bucket, Key, Body } }).done()
    assert.ok(Body.equals(await read(Key)))
  },
  async list() {
    const { Contents = [] } = await s3.listObjectsV2({ Bucket })
    return Contents.map(({ Key }) => Key)
  },
  call: (method, input) => s3[method]({ Bucket, ...JSON.parse(input) }),
  link: (action, Key) => getSignedUrl(s3, new sdk[`${action}ObjectCommand`]({ Bucket, Key })),
}

const [command, ...args] = process.argv.slice(2)
void commands[command](...args).then((result = null) => console.log(JSON.stringify(result)))
