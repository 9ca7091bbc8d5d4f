//! Verifies the JWTs of an identity provider.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::MAX_USER_NAME_BYTES;
use ancho_core::{
    error::{Error, Result},
    identity::{Credential, Identity, JWT_PREFIX, Role},
};
use jsonwebtoken::{Algorithm, Validation, errors::ErrorKind as JwtError};
use serde_json::Value;

use super::{jwks::Jwks, options::JwtOptions, tokens};
use crate::permit::built_in_role;

/// Seconds by which the provider's clock may differ.
const LEEWAY: u64 = 30;
const MAX_SUBJECT_BYTES: usize = 255;
const MAX_CLAIMED_ROLES: usize = 1000;

pub(super) struct JwtVerifier {
    options: JwtOptions,
    keys: Arc<Jwks>,
}

impl JwtVerifier {
    pub(super) async fn start(options: JwtOptions) -> Result<Self> {
        if options.issuer.is_empty() || options.audience.is_empty() || options.role_claim.is_empty() {
            return Err(Error::invalid("--jwt-issuer, --jwt-audience and --jwt-role-claim cannot be empty"));
        }
        Ok(Self { keys: Jwks::open(options.keys.clone()).await?, options })
    }

    pub(super) async fn verify(&self, jwt: &str) -> Result<Identity> {
        let header = jsonwebtoken::decode_header(jwt).map_err(|_| tokens::invalid())?;
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Err(rejected("must be signed with an asymmetric algorithm"));
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.set_issuer(&[&self.options.issuer]);
        validation.set_audience(&[&self.options.audience]);
        validation.validate_nbf = true;
        validation.leeway = LEEWAY;
        let keys = self.keys.candidates(header.kid.as_deref(), header.alg).await?;
        for key in &keys {
            let why = match jsonwebtoken::decode::<Value>(jwt, key, &validation).map_err(|error| error.into_kind()) {
                Ok(decoded) => return self.identity(&decoded.claims),
                Err(JwtError::InvalidSignature | JwtError::InvalidEcdsaKey | JwtError::InvalidEddsaKey) => continue,
                Err(JwtError::ExpiredSignature) => "has expired".to_owned(),
                Err(JwtError::ImmatureSignature) => "is not valid yet".to_owned(),
                Err(JwtError::InvalidIssuer) => "has the wrong issuer".to_owned(),
                Err(JwtError::InvalidAudience) => "has the wrong audience".to_owned(),
                Err(JwtError::MissingRequiredClaim(claim)) => format!("lacks the claim {claim}"),
                Err(_) => "is malformed".to_owned(),
            };
            return Err(rejected(&why));
        }
        Err(rejected("is not signed by a known key"))
    }

    /// Local users have no colon in their names, so a subject never becomes one of them.
    fn identity(&self, claims: &Value) -> Result<Identity> {
        let is_usable = |sub: &&str| (1..=MAX_SUBJECT_BYTES).contains(&sub.len()) && !sub.contains(char::is_control);
        let subject = claims["sub"].as_str().filter(is_usable).ok_or_else(|| rejected("has no usable subject"))?;
        let name = format!("{JWT_PREFIX}{subject}");
        let claim = &self.options.role_claim;
        let is_group = |name: &&str| built_in_role(name).is_none() && name.len() <= MAX_USER_NAME_BYTES;
        let groups: BTreeSet<&str> = claimed(claims, claim).filter(is_group).collect();
        if groups.len() > MAX_CLAIMED_ROLES {
            return Err(rejected(&format!("names more than {MAX_CLAIMED_ROLES} roles")));
        }
        let user = Identity { id: name.clone(), name, role: role(claims, claim), credential: Credential::External };
        Ok(user.claiming(groups))
    }
}

/// The names in a claim. Its name may be a URL with dots, or a path through nested objects.
fn claimed<'a>(claims: &'a Value, claim: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let value = claims.get(claim).or_else(|| claim.split('.').try_fold(claims, |object, key| object.get(key)));
    let values =
        value.into_iter().flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    values.filter_map(Value::as_str)
}

/// The highest of read, write and admin that a claim names.
fn role(claims: &Value, claim: &str) -> Option<Role> {
    claimed(claims, claim).filter_map(built_in_role).max()
}

fn rejected(why: &str) -> Error {
    Error::unauthenticated(format!("the JWT {why}"))
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    use jsonwebtoken::{EncodingKey, Header, encode, get_current_timestamp};
    use rcgen::{KeyPair, PKCS_ED25519};
    use serde_json::json;

    use super::*;
    use crate::authentication::JwksSource;

    fn sign(pair: &KeyPair, claims: &Value) -> String {
        encode(&Header::new(Algorithm::EdDSA), claims, &EncodingKey::from_ed_der(&pair.serialize_der())).unwrap()
    }

    #[tokio::test]
    async fn a_jwt_needs_the_right_key_and_claims() {
        let pair = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(pair.public_key_raw()) });
        // Malformed keys are skipped.
        let short = json!({ "kty": "OKP", "crv": "Ed25519", "x": "AQAB" });
        let no_point = json!({ "kty": "EC", "crv": "P-256", "x": "AQAB", "y": "AQAB" });
        std::fs::write(file.path(), json!({ "keys": [short, no_point, jwk] }).to_string()).unwrap();
        let keys = JwksSource::File(file.path().to_owned());
        let options = JwtOptions { keys, issuer: "idp".into(), audience: "ancho".into(), role_claim: "role".into() };
        let verifier = JwtVerifier::start(options).await.unwrap();

        let now = get_current_timestamp();
        let good = json!({ "iss": "idp", "aud": ["x", "ancho"], "sub": "admin", "exp": now + 600, "role": "read" });
        let user = verifier.verify(&sign(&pair, &good)).await.unwrap();
        assert_eq!((user.name.as_str(), user.id.as_str(), user.role), ("jwt:admin", "jwt:admin", Some(Role::Read)));

        for (claim, value, why) in [
            ("iss", json!("other"), "has the wrong issuer"),
            ("aud", json!("other"), "has the wrong audience"),
            ("aud", Value::Null, "lacks the claim aud"),
            ("exp", json!(now - 600), "has expired"),
            ("nbf", json!(now + 600), "is not valid yet"),
            ("nbf", json!("soon"), "is malformed"),
            ("sub", json!(""), "has no usable subject"),
        ] {
            let mut claims = good.clone();
            claims[claim] = value;
            assert_eq!(verifier.verify(&sign(&pair, &claims)).await, Err(rejected(why)));
        }
        let foreign = sign(&KeyPair::generate_for(&PKCS_ED25519).unwrap(), &good);
        assert_eq!(verifier.verify(&foreign).await, Err(rejected("is not signed by a known key")));
        let secret = EncodingKey::from_secret(pair.public_key_raw()).unwrap();
        let symmetric = encode(&Header::default(), &good, &secret).unwrap();
        assert_eq!(verifier.verify(&symmetric).await, Err(rejected("must be signed with an asymmetric algorithm")));
        let by_point = [&json!({ "alg": "ES256" }), &good].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let by_point = format!("{}.AQAB", by_point.join("."));
        assert_eq!(verifier.verify(&by_point).await, Err(rejected("is not signed by a known key")));
        let [header, claims] = [json!({ "alg": "none" }), good].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        assert_eq!(verifier.verify(&format!("{header}.{claims}.")).await, Err(tokens::invalid()));
    }

    #[test]
    fn the_highest_role_of_the_claim_counts() {
        let claims = json!({ "realm": { "roles": ["read", "x", "write", 1] }, "my.role": "admin", "other": "Admin" });
        let roles = ["realm.roles", "my.role", "other", "missing"].map(|claim| role(&claims, claim));
        assert_eq!(roles, [Some(Role::Write), Some(Role::Admin), None, None]);
    }
}
