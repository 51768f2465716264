package openapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"reflect"
	"strings"
	"time"
)

// Types holds the facts about Go types that reflection cannot find.
type Types struct {
	// Comments holds the descriptions of fields, under keys such as "package.Type.Field".
	Comments map[string]string

	// EncodedAs maps each type with its own MarshalJSON to a value whose type has the same JSON.
	EncodedAs map[reflect.Type]any
}

// schemas collects the schemas of named types.
type schemas struct {
	Types

	// all holds the schemas by name, as the document's components list them.
	all object

	// names maps each struct that has a schema to its name in all.
	names map[reflect.Type]string

	// err is the latest failure to describe a type. Document returns it at the end.
	err error
}

const schemaRef = "#/components/schemas/"

func newSchemas(types Types) *schemas {
	return &schemas{Types: types, all: object{}, names: map[reflect.Type]string{}}
}

// content returns the schemas of a body by media type.
func (s *schemas) content(body any) object {
	switch body := body.(type) {
	case Either:
		all := object{}
		for _, one := range body {
			maps.Copy(all, s.content(one))
		}
		return all
	case Media:
		if body.Of == nil {
			return object{body.Type: object{}}
		}
		return object{body.Type: object{"schema": s.of(reflect.TypeOf(body.Of))}}
	case OneOf:
		return object{"application/json": object{"schema": s.oneOf(body)}}
	}
	return s.content(Media{"application/json", body})
}

// of returns the JSON schema of a Go type. A type with its own MarshalJSON needs a stand-in in EncodedAs.
func (s *schemas) of(t reflect.Type) object {
	switch like := s.EncodedAs[t]; {
	case like != nil:
		return s.of(reflect.TypeOf(like))
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[time.Duration]():
		return object{"type": "integer", "description": "nanoseconds"}
	case t == reflect.TypeFor[[]byte]():
		return object{"type": "string", "contentEncoding": "base64"}
	case t.Kind() != reflect.Pointer && t.Implements(reflect.TypeFor[json.Marshaler]()):
		s.err = fmt.Errorf("%v encodes itself, and is missing in EncodedAs", t)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return object{"anyOf": []object{s.of(t.Elem()), {"type": "null"}}}
	case reflect.Slice, reflect.Array:
		return object{"type": []string{"array", "null"}, "items": s.of(t.Elem())}
	case reflect.Map:
		return object{"type": []string{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case reflect.Interface:
		return object{}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Struct:
		return s.structure(t)
	}
	return object{"type": "integer"}
}

// structure returns the schema of a struct, as a reference if the type has a name. A name that is taken gets its package as
// prefix.
func (s *schemas) structure(t reflect.Type) object {
	if t.Name() == "" {
		return object{"type": "object", "properties": s.fields(t)}
	}
	if s.names[t] == "" {
		name := capitalized(t.Name())
		if s.all[name] != nil {
			name = capitalized(path.Base(t.PkgPath())) + name
		}
		schema := object{"type": "object"}
		s.names[t], s.all[name] = name, schema // first, because a type may contain itself
		schema["properties"] = s.fields(t)
	}
	return object{"$ref": schemaRef + s.names[t]}
}

// capitalized turns create-topic into CreateTopic.
func capitalized(words string) (name string) {
	for word := range strings.SplitSeq(words, "-") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return name
}

// fields returns the schemas of a struct's JSON fields, including those of embedded structs that no outer field hides.
func (s *schemas) fields(t reflect.Type) object {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	all, own := object{}, object{}
	for f := range t.Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case f.Anonymous && name == "":
			maps.Copy(all, s.fields(f.Type))
		case f.IsExported() && name != "-":
			schema := s.of(f.Type)
			unit, _ := schema["description"].(string)
			setUnlessZero(schema, "description", strings.Trim(unit+"; "+s.Comments[t.String()+"."+f.Name], "; "))
			own[cmp.Or(name, f.Name)] = schema
		}
	}
	maps.Copy(all, own)
	return all
}

// oneOf registers a schema for each variant, and returns a reference to their discriminated union.
func (s *schemas) oneOf(o OneOf) object {
	t := reflect.TypeOf(o.Of)
	fields, mapping := s.fields(t), object{}
	var refs []object
	for _, v := range o.Variants {
		properties := object{o.Field: object{"type": "string", "const": v.Value}}
		for field := range strings.FieldsSeq(v.Required + " " + v.Optional) {
			properties[field] = fields[field]
			if fields[field] == nil {
				s.err = fmt.Errorf("%s: %v has no field %s", v.Value, t, field)
			}
		}
		name := capitalized(v.Value) + t.Name()
		s.all[name] = object{"type": "object", "description": v.Help, "properties": properties, "required": strings.Fields(o.Field + " " + v.Required)}
		mapping[v.Value] = schemaRef + name
		refs = append(refs, object{"$ref": schemaRef + name})
	}
	s.all["Any"+t.Name()] = object{"oneOf": refs, "discriminator": object{"propertyName": o.Field, "mapping": mapping}}
	return object{"$ref": schemaRef + "Any" + t.Name()}
}
