//! Shapes the schemas of answers so that generated clients decode them, today and after an upgrade.
//!
//! Only the document changes. Answers keep their bytes, and the node refuses unknown members of a
//! request even if its schema is open because an answer shares it.

use std::collections::{BTreeMap, BTreeSet};

use utoipa::openapi::schema::{AdditionalProperties, Object, Schema};
use utoipa::openapi::{Ref, RefOr};

use super::SchemaRegistry;
use super::tree::{name_of, visit};

/// The enums that share a value with `ItemState`. Go declares all constants in one package.
const PREFIXED_ENUMS: [&str; 2] = ["AccessMode", "SaleState"];

impl SchemaRegistry {
    /// Lets every object of an answer have further members, which later releases may add.
    pub(super) fn open_answers(&mut self) {
        let mut pending = std::mem::take(&mut self.answers);
        let mut opened = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if !opened.insert(name.clone()) {
                continue;
            }
            let mut schema = self.schemas[&name].clone();
            // Each part of an `allOf` would be open by itself, which generators do not follow.
            if matches!(schema, RefOr::T(Schema::AllOf(_))) {
                schema = self.object_of(&schema).into();
            }
            visit(&mut schema, &mut |inner| {
                pending.extend(name_of(inner).map(str::to_owned));
                if let RefOr::T(Schema::Object(object)) = inner
                    && !object.properties.is_empty()
                {
                    open(object);
                }
            });
            self.schemas.insert(name, schema);
        }
    }

    /// Replaces the alternatives of an event's `data` by their union.
    pub(super) fn unite_event_states(&mut self) {
        let Some(RefOr::T(Schema::OneOf(choice))) = self.schemas.get("EventState") else { return };
        let names: Vec<&str> = choice.items.iter().filter_map(name_of).collect();
        let union = self.union_of(&names, choice.description.as_deref());
        self.answers.extend(names.into_iter().map(str::to_owned));
        self.schemas.insert("EventState".to_owned(), union.into());
    }

    /// Returns a reference to a schema that fits each of the named ones.
    pub(super) fn any_answer_of(&mut self, names: &[&str]) -> Ref {
        let name = names.join("Or");
        if names.len() > 1 {
            let union = self.union_of(names, None);
            self.schemas.insert(name.clone(), union.into());
        }
        Ref::from_schema_name(name)
    }

    /// Names the constants that generators would otherwise declare twice.
    pub(super) fn name_constants(&mut self) {
        for name in PREFIXED_ENUMS {
            let Some(RefOr::T(Schema::Object(object))) = self.schemas.get_mut(name) else {
                continue;
            };
            let values = object.enum_values.iter().flatten().filter_map(|value| value.as_str());
            let constants: Vec<String> = values
                .map(|value| format!("{name}_{value}").replace('-', "_").to_uppercase())
                .collect();
            object.extensions = Some([("x-enum-varnames", constants)].into_iter().collect());
        }
    }

    /// Returns one object with the members of all alternatives. It requires those that all require.
    ///
    /// A `oneOf` cannot serve: Java's decoders check no required member, so every open alternative
    /// matches every answer.
    fn union_of(&self, names: &[&str], purpose: Option<&str>) -> Object {
        let alternatives: Vec<Object> =
            names.iter().map(|name| self.object_of(&self.schemas[*name])).collect();
        let mut union = Object::new();
        let mut meanings: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (name, alternative) in names.iter().zip(&alternatives) {
            for (key, member) in &alternative.properties {
                let mut member = member.clone();
                let meaning = replace_description(&mut member, String::new());
                meanings.entry(key).or_default().push(format!("In `{name}`. {meaning}"));
                let known = union.properties.entry(key.clone()).or_insert_with(|| member.clone());
                assert!(*known == member, "`{key}` has several types in {names:?}");
            }
        }
        for (key, member) in &mut union.properties {
            replace_description(member, meanings[key.as_str()].join("\n\n").trim_end().to_owned());
            if alternatives.iter().all(|alternative| alternative.required.contains(key)) {
                union.required.push(key.clone());
            }
        }
        let choice = format!("Has the members of either `{}`.", names.join("` or `"));
        union.description = Some(purpose.map_or(choice.clone(), |text| format!("{text} {choice}")));
        open(&mut union);
        union
    }

    /// Follows references, and merges the parts of an `allOf`.
    fn object_of(&self, schema: &RefOr<Schema>) -> Object {
        if let Some(name) = name_of(schema) {
            return self.object_of(&self.schemas[name]);
        }
        if let RefOr::T(Schema::Object(object)) = schema {
            return object.clone();
        }
        let RefOr::T(Schema::AllOf(parts)) = schema else { unreachable!("an answer is an object") };
        let mut whole = Object::new();
        whole.description.clone_from(&parts.description);
        for part in parts.items.iter().map(|part| self.object_of(part)) {
            whole.required.extend(part.required);
            whole.properties.extend(part.properties);
        }
        whole
    }
}

fn open(object: &mut Object) {
    object.additional_properties = Some(Box::new(AdditionalProperties::FreeForm(true)));
}

/// Sets the description of a member, and returns the previous one.
fn replace_description(member: &mut RefOr<Schema>, text: String) -> String {
    let description = if let RefOr::Ref(reference) = member {
        return std::mem::replace(&mut reference.description, text);
    } else if let RefOr::T(Schema::Object(object)) = member {
        &mut object.description
    } else if let RefOr::T(Schema::Array(list)) = member {
        &mut list.description
    } else {
        return String::new();
    };
    description.replace(text).unwrap_or_default()
}
