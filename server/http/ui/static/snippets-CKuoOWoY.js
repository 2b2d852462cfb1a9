import{Dt as e,Et as t,G as n,H as r,Tt as i,an as a,cn as o,fn as s,in as c,on as l,pn as u,qt as d,sn as f,tt as p}from"./index-D9SxVCgn.js";import{r as m}from"./changes-Dtnj7g4I.js";var h=e=>`ci-${e}`;async function g(e,t,n,r,i){let a=`identity/entity/name/${t}`;await e.create(`the entity ${t}`,a,{});let[{id:o},{accessor:u}]=await Promise.all([l(a),l(`sys/auth/${r}`)]);await s(`sys/grants/entity/id/${o}`,{grants:n}),await c(`identity/entity-alias`,{name:i,canonical_id:o,mount_accessor:u})}async function _(e,t,i){await m(n(t),`The machine ${t}`);let{wrapping_token:a}=await e.make(`the machine ${t}`,()=>r(t,{policies:[i]}),()=>s(`${n(t)}/remove`).catch(e=>{if(!f(e,404))throw e})),o=await s(`sys/wrapping/unwrap`,{token:a});return{roleId:o.role_id,secretId:o.secret_id}}function v({platform:e,repository:t,branch:n,audience:r}){let i=e===`github`?`repository`:`project_path`,a=e===`github`?{ref:`refs/heads/${n}`}:{ref:n,ref_type:`branch`};return{role_type:`jwt`,user_claim:i,bound_audiences:[r],bound_claims_type:`string`,bound_claims:{[i]:t,...n?a:{}},token_ttl:`10m`,token_max_ttl:`1h`}}async function y(e,t){let n=e=>JSON.stringify(Object.entries(e.bound_claims??{}).sort()),r=(e=``)=>e.replace(/\/+$/,``);for(let i of e)for(let e of await o(`auth/${i}role`))if(n(await l(`auth/${i}role/${e}`))===n(v(t))&&r((await l(`auth/${i}config`)).oidc_discovery_url)===r(t.issuer))throw Error(`The job ${e} already has this repository and branch, so each job could read the other's secrets. Choose another branch, or give ${i.slice(0,-1)} more access on the Users page.`)}async function b(e,t,n,r){let i=h(t),a=await p(`auth`);if(a.some(({path:e})=>e===`${i}/`))throw Error(`The auth method ${i} already exists. Choose another name.`);await m(`identity/entity/name/${i}`,`The entity ${i}`),await y(a.filter(({type:e,path:t})=>e===`jwt`&&t.startsWith(h(``))).map(({path:e})=>e),r),await e.make(`the auth method ${i}`,()=>s(`sys/auth/${i}`,{type:`jwt`,description:`CI jobs of ${r.repository}`}),()=>u(`sys/auth/${i}`));let o={oidc_discovery_url:r.issuer,...r.issuerCa?{oidc_discovery_ca_pem:r.issuerCa}:{}};await s(`auth/${i}/config`,o).catch(e=>{throw f(e,400)?Error(`${d(e)}
Check the issuer and its certificate authority under More settings.`):e}),await g(e,i,n,i,r.repository),await s(`auth/${i}/role/${t}`,v(r))}var x=`secret.json`,S=(e,t)=>e.replace(/^/gm,` `.repeat(t)),C=(...e)=>e.filter(Boolean).join(`
`);function w({address:e,namespace:t,caCertificate:n},r){let a=`vault {
${S(C(`address = ${i(e)}`,t&&`namespace = ${i(t)}`,n&&`ca_cert = "caveau-ca.pem"`),2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;if(!r)return a;let o=r.versioned?`.Data.data`:`.Data`,s=`{{ with secret ${JSON.stringify(r.apiPath)} }}{{ ${o} | toJSONPretty }}{{ end }}`;return`${a}
template {
  destination = "${x}"
  perms       = "0600"
  contents    = ${i(s)}
}
`}var T=e=>C(`chmod 600 secret-id`,`caveau agent -config=agent.hcl -exit-after-auth`,e?`cat ${x}`:`ls -l token`);function E(e,n,r){let i=n=>t(`${e.address}/v1/${a((e.namespace&&`${e.namespace}/`)+n)}`),o=`curl -sS --fail-with-body${e.caCertificate&&` --cacert caveau-ca.pem`}`;return C(e.caCertificate&&`echo ${t(e.caCertificate)} >caveau-ca.pem`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${t(n)} "$jwt" |`,`  ${o} --data @- ${i(`auth/${h(n)}/login`)}) ||`,`  { echo "$login"; exit 1; }`,`token=$(printf %s "$login" | jq -r .auth.client_token)`,r?C(`printf 'X-Vault-Token: %s' "$token" |`,`  ${o} -H @- ${i(r.apiPath)} |`,`  jq -e ${r.versioned?`.data.data`:`.data`} >${x}`,`jq keys ${x} # prints the names of the fields, but not their values`):`echo "Logged in."`)}function D(n,r,{branch:i,audience:a},o){let s=C(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${t(`&audience=${encodeURIComponent(a)}`)} |`,`  jq -r .value)`,E(n,r,o));return`on:
  push:${i&&`
    branches: [${e(i)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${S(s,10)}
`}function O(t,n,{branch:r,audience:i},a){return`read-secrets:
  image: alpine${r&&`
  rules:
    - if: ${e(`$CI_COMMIT_BRANCH == ${JSON.stringify(r)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${e(i)}
  before_script:
    - apk add curl jq
  script:
    - |
${S(C(`jwt=$CAVEAU_ID_TOKEN`,E(t,n,a)),6)}
`}export{h as a,O as i,T as n,_ as o,D as r,b as s,w as t};