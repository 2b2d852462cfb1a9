import{ak as j,s as l,g as b,a2 as O,Y as x,d as N,u as q,a as o,S as E,m as P,Q as D,F as U,n as L,an as W}from"./index-3z2eg-IE.js";import{r as K,q as _,d as k,c as w,C as f,a as M,S as c}from"./server-access-D44HEf4C.js";const m="approle",C=t=>`ci-${t}`,I=t=>`machine-${t}`;async function v(t,s,n,e,a){const i=`identity/entity/name/${s}`;await t.create(`the entity ${s}`,i,{});const[{id:r},{accessor:u}]=await Promise.all([b(i),b(`sys/auth/${e}`)]);await l(`sys/grants/entity/id/${r}`,{grants:n}),await l("identity/entity-alias",{name:a,canonical_id:r,mount_accessor:u})}async function Z(t,s,n){(await j("auth","approle")).some(({path:r})=>r===`${m}/`)||await l(`sys/auth/${m}`,{type:"approle"});const e=`auth/${m}/role/${s}`;await t.create(`the AppRole ${s}`,e,{token_ttl:"1h",token_max_ttl:"24h"});const{role_id:a}=await b(`${e}/role-id`);await v(t,I(s),n,m,a);const{secret_id:i}=await l(`${e}/secret-id`);return{roleId:a,secretId:i}}function Q({platform:t,repository:s,branch:n,audience:e}){const a=t==="github"?"repository":"project_path",i=t==="github"?{ref:`refs/heads/${n}`}:{ref:n,ref_type:"branch"};return{role_type:"jwt",user_claim:a,bound_audiences:[e],bound_claims_type:"string",bound_claims:{[a]:s,...n?i:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function tt(t,s,n,e){const a=C(s);if((await j("auth")).some(({path:i})=>i===`${a}/`))throw new Error(`The auth method ${a} already exists. Choose another name.`);await K(`identity/entity/name/${a}`,`The entity ${a}`),await t.make(`the auth method ${a}`,()=>l(`sys/auth/${a}`,{type:"jwt",description:`CI jobs of ${e.repository}`}),()=>O(`sys/auth/${a}`)),await l(`auth/${a}/config`,{oidc_discovery_url:e.issuer}),await v(t,a,n,a,e.repository),await l(`auth/${a}/role/${s}`,Q(e))}const y="secret.json",S=(t,s)=>t.replace(/^/gm," ".repeat(s)),d=(...t)=>t.filter(Boolean).join(`
`);function F({address:t,namespace:s,caCertificate:n},e){const a=d(`address = ${w(t)}`,s&&`namespace = ${w(s)}`,n&&`ca_cert = "${f}"`),i=`vault {
${S(a,2)}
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
`;if(!e)return i;const r=e.versioned?".Data.data":".Data",u=`{{ with secret ${JSON.stringify(e.apiPath)} }}{{ ${r} | toJSONPretty }}{{ end }}`;return`${i}
template {
  destination = "${y}"
  perms       = "0600"
  contents    = ${w(u)}
}
`}const H=t=>d("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",t?`cat ${y}`:"ls -l token");function R(t,s,n){const e=i=>_(`${t.address}/v1/${x((t.namespace&&`${t.namespace}/`)+i)}`),a=`curl -sS --fail-with-body${t.caCertificate&&` --cacert ${f}`}`;return d(t.caCertificate&&`echo ${_(t.caCertificate)} >${f}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${_(s)} "$jwt" |`,`  ${a} --data @- ${e(`auth/${C(s)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',n?d(`printf 'X-Vault-Token: %s' "$token" |`,`  ${a} -H @- ${e(n.apiPath)} |`,`  jq -e ${n.versioned?".data.data":".data"} >${y}`,`jq keys ${y} # prints the names of the fields, but not their values`):'echo "Logged in."')}function J(t,s,{branch:n,audience:e},a){const i=d(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${_(`&audience=${encodeURIComponent(e)}`)} |`,"  jq -r .value)",R(t,s,a));return`on:
  push:${n&&`
    branches: [${k(n)}]`}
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
${S(i,10)}
`}function V(t,s,{branch:n,audience:e},a){return`read-secrets:
  image: alpine${n&&`
  rules:
    - if: ${k(`$CI_COMMIT_BRANCH == ${JSON.stringify(n)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${k(e)}
  before_script:
    - apk add curl jq
  script:
    - |
${S(d("jwt=$CAVEAU_ID_TOKEN",R(t,s,a)),6)}
`}function B(t,s){const n=Object.keys(t).filter(a=>a.endsWith("/")?s.startsWith(a):s===a),[e]=n.sort((a,i)=>i.length-a.length);return e!==void 0&&t[e]!=="writer"}async function Y(t){const s=async e=>e.endsWith("/")?(await L(W({folder:e}))??[]).map(a=>a.path):[e],n=(await Promise.all(Object.keys(t).map(s))).flat();return[...new Set(n)].filter(e=>B(t,e)).sort()}function et({role:t,grants:s,kvs:n}){const[e,a]=M(),[i,r]=N(""),u=q(()=>Y(s).catch(()=>[]),[]);return o(D,{query:u,children:A=>{const T=A.filter(h=>!("appRole"in t&&h.includes("?"))),p=i||T[0],$=n.find(h=>p?.startsWith(h.path)),g=$&&p?{apiPath:$.apiPath("data",p.slice($.path.length)),versioned:$.versioned}:void 0;return o(E,{children:[o("p",{role:"status",children:["The role ",t.name," is ready. To change its access later, edit the grants of the entity"," ","appRole"in t?I(t.name):C(t.name)," on the Users page."]}),p?o(P,{label:"Secret to read",value:p,options:T.map(h=>[h,h]),onValueChange:r}):o("p",{class:"quiet",children:"No secret was found for the role to read, so this configuration only logs in."}),a,"appRole"in t?o(z,{server:e,credentials:t.appRole,secret:g}):t.ci.platform==="github"?o(c,{label:"secrets.yml",fileName:"secrets.yml",text:J(e,t.name,t.ci,g),children:["Save this workflow in ",o("code",{children:".github/workflows/"}),", and push it to test the login. The runner must be able to reach this server."]}):o(c,{label:".gitlab-ci.yml",text:V(e,t.name,t.ci,g),children:["Add this job to ",o("code",{children:".gitlab-ci.yml"}),", and push it to test the login. The runner must be able to reach this server."]})]})}})}function z({server:t,credentials:{roleId:s,secretId:n},secret:e}){return U(!0,"Leave this page? The secret ID will not be shown again."),o(E,{children:[o("p",{children:"Save these files in one directory on the machine."}),o(c,{label:"role-id",text:s}),o(c,{label:"secret-id",text:n,secrets:[n],children:"The secret ID is the machine's password. It is shown only once, and it does not expire."}),t.caCertificate?o(c,{label:f,fileName:f,text:t.caCertificate,hideText:!0}):null,o(c,{label:"agent.hcl",fileName:"agent.hcl",text:F(t,e)}),o(c,{label:"Test commands",text:H(e),children:["Run these commands in that directory. Without ",o("code",{children:"-exit-after-auth"}),", the agent keeps running and keeps its files up to date."]})]})}export{z as A,et as I,tt as a,Z as c,I as m};
