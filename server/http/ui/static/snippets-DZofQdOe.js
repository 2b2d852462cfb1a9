import{$ as e,Dn as t,En as n,Ft as r,It as i,Pt as a,Qt as o,Sn as s,X as c,_n as l,bn as u,gn as d,ut as f,xn as p}from"./index-Bhf-Pwz8.js";import{r as m}from"./changes-CSltqHr-.js";var h=e=>`ci-${e}`;async function g(e,t,r,i,a){let o=`identity/entity/name/${t}`;await e.create(`the entity ${t}`,o,{});let[{id:s},{accessor:c}]=await Promise.all([u(o),u(`sys/auth/${i}`)]);await n(`sys/grants/entity/id/${s}`,{grants:r}),await d(`identity/entity-alias`,{name:a,canonical_id:s,mount_accessor:c})}async function _(t,r,i){await m(e(r),`The machine ${r}`);let{wrapping_token:a}=await t.make(`the machine ${r}`,()=>c(r,{policies:[i]}),()=>n(`${e(r)}/remove`).catch(e=>{if(!p(e,404))throw e})),o=await n(`sys/wrapping/unwrap`,{token:a});return{roleId:o.role_id,secretId:o.secret_id}}function v({platform:e,repository:t,branch:n,audience:r}){let i=e===`github`?`repository`:`project_path`,a=e===`github`?{ref:`refs/heads/${n}`}:{ref:n,ref_type:`branch`};return{role_type:`jwt`,user_claim:i,bound_audiences:[r],bound_claims_type:`string`,bound_claims:{[i]:t,...n?a:{}},token_ttl:`10m`,token_max_ttl:`1h`}}async function y(e,t){let n=e=>JSON.stringify(Object.entries(e.bound_claims??{}).sort()),r=(e=``)=>e.replace(/\/+$/,``);for(let i of e)for(let e of await s(`auth/${i}role`))if(n(await u(`auth/${i}role/${e}`))===n(v(t))&&r((await u(`auth/${i}config`)).oidc_discovery_url)===r(t.issuer))throw Error(`The job ${e} already has this repository and branch, so each job could read the other's secrets. Choose another branch, or give ${i.slice(0,-1)} more access on the Users page.`)}async function b(e,r,i,a){let s=h(r),c=await f(`auth`);if(c.some(({path:e})=>e===`${s}/`))throw Error(`The auth method ${s} already exists. Choose another name.`);await m(`identity/entity/name/${s}`,`The entity ${s}`),await y(c.filter(({type:e,path:t})=>e===`jwt`&&t.startsWith(h(``))).map(({path:e})=>e),a),await e.make(`the auth method ${s}`,()=>n(`sys/auth/${s}`,{type:`jwt`,description:`CI jobs of ${a.repository}`}),()=>t(`sys/auth/${s}`));let l={oidc_discovery_url:a.issuer,...a.issuerCa?{oidc_discovery_ca_pem:a.issuerCa}:{}};await n(`auth/${s}/config`,l).catch(e=>{throw p(e,400)?Error(`${o(e)}
Check the issuer and its certificate authority under More settings.`):e}),await g(e,s,i,s,a.repository),await n(`auth/${s}/role/${r}`,v(a))}var x=`secret.json`,S=(e,t)=>e.replace(/^/gm,` `.repeat(t)),C=(...e)=>e.filter(Boolean).join(`
`);function w({address:e,namespace:t,caCertificate:n},r){let i=`vault {
${S(C(`address = ${a(e)}`,t&&`namespace = ${a(t)}`,n&&`ca_cert = "caveau-ca.pem"`),2)}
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
`;if(!r)return i;let o=r.versioned?`.Data.data`:`.Data`,s=`{{ with secret ${JSON.stringify(r.apiPath)} }}{{ ${o} | toJSONPretty }}{{ end }}`;return`${i}
template {
  destination = "${x}"
  perms       = "0600"
  contents    = ${a(s)}
}
`}var T=e=>C(`chmod 600 secret-id`,`caveau agent -config=agent.hcl -exit-after-auth`,e?`cat ${x}`:`ls -l token`);function E(e,t,n){let i=t=>r(`${e.address}/v1/${l((e.namespace&&`${e.namespace}/`)+t)}`),a=`curl -sS --fail-with-body${e.caCertificate&&` --cacert caveau-ca.pem`}`;return C(e.caCertificate&&`echo ${r(e.caCertificate)} >caveau-ca.pem`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${r(t)} "$jwt" |`,`  ${a} --data @- ${i(`auth/${h(t)}/login`)}) ||`,`  { echo "$login"; exit 1; }`,`token=$(printf %s "$login" | jq -r .auth.client_token)`,n?C(`printf 'X-Vault-Token: %s' "$token" |`,`  ${a} -H @- ${i(n.apiPath)} |`,`  jq -e ${n.versioned?`.data.data`:`.data`} >${x}`,`jq keys ${x} # prints the names of the fields, but not their values`):`echo "Logged in."`)}function D(e,t,{branch:n,audience:a},o){let s=C(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${r(`&audience=${encodeURIComponent(a)}`)} |`,`  jq -r .value)`,E(e,t,o));return`on:
  push:${n&&`
    branches: [${i(n)}]`}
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
`}function O(e,t,{branch:n,audience:r},a){return`read-secrets:
  image: alpine${n&&`
  rules:
    - if: ${i(`$CI_COMMIT_BRANCH == ${JSON.stringify(n)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${i(r)}
  before_script:
    - apk add curl jq
  script:
    - |
${S(C(`jwt=$CAVEAU_ID_TOKEN`,E(e,t,a)),6)}
`}export{h as a,O as i,T as n,_ as o,D as r,b as s,w as t};